// SPDX-License-Identifier: Apache-2.0

package session

import "testing"

// encodings has each form that a release has stored or sent, and texts that only look like one.
var encodings = []struct {
	name                 string
	issuer, subject, sid string
	want                 meaning
}{
	{"everybody", "", "", "", meaning{endRule{}, target{}, true}},
	{"a plain name", "", "alice", "", meaning{endRule{}, target{name: "alice"}, true}},
	{"a person", "idp", "u1", "", meaning{endRule{}, target{issuer: "idp", subject: "u1"}, true}},
	{"a name", "idp", "\x01name:alice", "", meaning{endRule{}, target{issuer: "idp", name: "alice"}, false}},
	{"an address", "", "\x01email:a@b", "", meaning{endRule{}, target{email: "a@b"}, false}},
	{"a provider's session", "idp", "", "s1", meaning{endRule{}, target{issuer: "idp", sid: "s1"}, true}},
	{"a mark", "\x01end:kill:true:https://idp:1", "u1", "",
		meaning{markRule{AfterKill, true}, target{issuer: "https://idp:1", subject: "u1"}, true}},
	{"a locked name", "\x01lock:a", "\x01name:alice", "",
		meaning{lockRule{id: "a", byClaim: true}, target{name: "alice"}, false}},
	{"a locked group", "\x01lock:a", "\x01group:ops", "",
		meaning{lockRule{id: "a", byClaim: true}, target{group: "ops"}, false}},
	{"a locked person", "\x01lock:a", "\x01user:idp\x01u1", "",
		meaning{lockRule{id: "a"}, target{issuer: "idp", subject: "u1"}, false}},
	{"a directory's lock", "\x01lock:c.k.r", "\x01local:idp\x01alice", "",
		meaning{lockRule{"c.k.r", "c.k", true}, target{issuer: "idp", name: "alice"}, false}},
	{"a restore", "\x01end:restore:false:", "\x01all", "", meaning{rule: restoreMark}},
	{"names", "\x01names:ab:idp", "u1", "", meaning{namesRule{"ab"}, target{issuer: "idp", subject: "u1"}, true}},
	{"extensions", "\x01extension:04000000000000000000000000:idp", "u1", "",
		meaning{extensionRule{ID{1}}, target{issuer: "idp", subject: "u1"}, true}},
	{"exceptions", "", "\x01except:h,\x01name:alice", "", meaning{endRule{}, target{name: "alice", except: "h,"}, false}},
	{"an unlock", "\x01unlock:a", "a", "", meaning{unlockRule{"a"}, target{subject: "a"}, true}},

	{"an empty name is not everybody", "idp", "\x01name:", "",
		meaning{endRule{}, target{issuer: "idp", subject: "\x01name:"}, true}},
	{"a subject cannot name another issuer", "idp", "\x01user:other\x01u1", "",
		meaning{endRule{}, target{issuer: "idp", subject: "\x01user:other\x01u1"}, true}},
	{"half a mark", "\x01end:kill", "u1", "", meaning{endRule{}, target{issuer: "\x01end:kill", subject: "u1"}, true}},
}

func TestMeaningOfCutoffs(t *testing.T) {
	for _, c := range encodings {
		if got := decodeCutoff(Cutoff{Issuer: c.issuer, Subject: c.subject, SID: c.sid}).meaning; got != c.want {
			t.Errorf("%s: got %#v, want %#v", c.name, got, c.want)
		}
	}
}

func FuzzCutoffKeepsEveryByte(f *testing.F) {
	for _, c := range encodings {
		f.Add(c.issuer, c.subject, c.sid)
	}
	f.Fuzz(func(t *testing.T, issuer, subject, sid string) {
		w := Cutoff{Issuer: issuer, Subject: subject, SID: sid}
		if got := decodeCutoff(w).encode(Cutoff{}); got != w {
			t.Errorf("%#v became %#v", w, got)
		}
	})
}
