// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"strconv"
	"strings"
)

// This file alone knows how a Cutoff encodes its kind and its target.
//
// All cutoffs have the fields that the first release knew, so every node stores and passes on every kind. Further
// kinds and targets are prefixes of Issuer, Subject and SID. The prefixes are not printable, so no provider uses them.
// A node takes a text that it cannot decode literally, and so finds no session that matches.
const (
	markIssuer   = "\x01end:"    // AFTER:TIMED:ISSUER follows
	lockIssuer   = "\x01lock:"   // the ID of the lock follows
	unlockIssuer = "\x01unlock:" // likewise

	memberIssuer = "\x01member:" // LEFT:ISSUER follows after the ID of a lock and a separator

	namesIssuer     = "\x01names:"     // HASH:ISSUER follows
	extensionIssuer = "\x01extension:" // SESSION:ISSUER follows

	grantIssuer      = "\x01grant:"  // ID:NAME:GIVER:ISSUER follows
	revocationIssuer = "\x01revoke:" // ID:ISSUER follows

	maintenanceIssuer = "\x01maintenance:" // before any of those above, or a plain issuer

	anySubject    = "\x01all" // only of marks
	emailSubject  = "\x01email:"
	nameSubject   = "\x01name:"   // a name for Identity.HasName
	groupSubject  = "\x01group:"  // only of locks
	userSubject   = "\x01user:"   // only of locks: the issuer, separator and the subject follow
	localSubject  = "\x01local:"  // only of locks: the issuer, separator and a name follow
	exceptSubject = "\x01except:" // exceptions follow, and then a name or an address with its prefix
	separator     = "\x01"

	logoutSID  = "\x01logout:"
	refreshSID = "\x01refresh:" // a client ID follows: see refreshes.go
	scopeSID   = "\x01scope:"   // SCOPE:CLIENT follows: likewise
)

// SetIssuer sets the issuer of a cutoff that has its End. It gives the cutoffs of maintenance an Issuer of their own,
// because a later cutoff replaces an earlier one with the same target. A node that learns late of a kill and of
// maintenance would otherwise spare the killed person's processes.
func (w *Cutoff) SetIssuer(issuer string) {
	w.Issuer = issuer
	if w.End.Reason == ReasonMaintenance {
		w.Issuer = maintenanceIssuer + issuer
	}
}

// plainIssuer returns the argument of SetIssuer.
func (w *Cutoff) plainIssuer() string {
	if w.End.Reason == ReasonMaintenance {
		return strings.TrimPrefix(w.Issuer, maintenanceIssuer)
	}
	return w.Issuer
}

// NameSubject returns a value for Cutoff.Subject that applies to the users of Cutoff.Issuer who have a name: see
// Identity.HasName. Without an Issuer, a plain Subject means the same.
func NameSubject(name string) string { return nameSubject + name }

// EmailSubject returns a value for Cutoff.Subject that applies to everybody with an email address, also to users who
// are not signed in.
func EmailSubject(email string) string { return emailSubject + strings.ToLower(email) }

// Except returns a result of NameSubject or EmailSubject that does not apply to some people.
func Except(subject string, spared []Identity) string {
	return exceptionsFor(spared...).encode() + subject
}

func (list exceptions) encode() string {
	if list == "" {
		return ""
	}
	return exceptSubject + string(list)
}

// LogoutSID returns a value for Cutoff.SID that notes a provider's logout message by its ID. Such a cutoff ends
// nothing, because no provider's session has a name that is not printable. Older nodes store it and pass it on.
func LogoutSID(id string) string {
	sum := sha256.Sum256([]byte(id))
	return logoutSID + base64.RawURLEncoding.EncodeToString(sum[:])
}

// meaning is what the Issuer, Subject and SID of a cutoff encode.
type meaning struct {
	rule    rule
	to      target
	literal bool // Subject has no prefix
}

// decodeCutoff returns a cutoff with its meaning. Every cutoff has one; check says whether it is valid.
func decodeCutoff(w Cutoff) *storedCutoff {
	if list, rest, found := strings.Cut(textAfter(exceptSubject, w.Subject), separator); found && list != "" {
		m := decodeMeaning(&Cutoff{Issuer: w.plainIssuer(), Subject: separator + rest, SID: w.SID})
		if !m.literal && m.to.name+m.to.email != "" {
			m.to.except = exceptions(list)
			return &storedCutoff{Cutoff: w, meaning: m}
		}
	}
	plain := Cutoff{Issuer: w.plainIssuer(), Subject: w.Subject, SID: w.SID}
	return &storedCutoff{Cutoff: w, meaning: decodeMeaning(&plain)}
}

func decodeMeaning(w *Cutoff) meaning {
	m := meaning{rule: endRule{}}
	if id, ok := strings.CutPrefix(w.Issuer, lockIssuer); ok {
		m.to, m.literal = decodeLockTarget(w.Subject)
		m.rule = lockRule{id: id, owner: ownerOf(id), byClaim: m.to.subject == ""}
	} else if id, ok := strings.CutPrefix(w.Issuer, unlockIssuer); ok {
		m = meaning{unlockRule{id}, target{subject: w.Subject}, true}
	} else if r, issuer := decodePersonalRule(w.Issuer); r != nil {
		m = meaning{r, target{issuer: issuer, subject: w.Subject}, true}
		if w.Subject == anySubject && r == restoreMark {
			m.to.subject, m.literal = "", false
		}
	} else {
		m.to, m.literal = decodeEndTarget(w.Issuer, w.Subject)
	}
	m.to.sid = w.SID
	return m
}

// decodePersonalRule decodes the kinds whose Issuer ends with the issuer of a person. It returns nil for others.
func decodePersonalRule(text string) (_ rule, issuer string) {
	if mark, issuer, ok := decodeMark(text); ok {
		return mark, issuer
	}
	if parts := strings.SplitN(textAfter(grantIssuer, text), ":", 4); len(parts) == 4 {
		return grantRule{id: parts[0], name: parts[1], giver: exceptions(parts[2])}, parts[3]
	}
	if id, issuer, ok := strings.Cut(textAfter(revocationIssuer, text), ":"); ok {
		return revocationRule{id}, issuer
	}
	if id, rest, ok := strings.Cut(textAfter(memberIssuer, text), separator); ok {
		left, issuer, _ := strings.Cut(rest, ":")
		return memberRule{lockRule{id: id}, left == "true"}, issuer
	}
	if hash, issuer, ok := strings.Cut(textAfter(namesIssuer, text), ":"); ok {
		return namesRule{hash}, issuer
	}
	if session, issuer, ok := strings.Cut(textAfter(extensionIssuer, text), ":"); ok {
		if id, err := ParseID(session); err == nil && id.String() == session {
			return extensionRule{id}, issuer
		}
	}
	return nil, ""
}

func decodeMark(text string) (m markRule, issuer string, ok bool) {
	text, isMark := strings.CutPrefix(text, markIssuer)
	after, text, _ := strings.Cut(text, ":")
	timed, issuer, complete := strings.Cut(text, ":")
	return markRule{after, timed == "true"}, issuer, isMark && complete && (timed == "true" || timed == "false")
}

func decodeEndTarget(issuer, subject string) (to target, literal bool) {
	if email := textAfter(emailSubject, subject); email != "" {
		return target{issuer: issuer, email: email}, false
	}
	if name := textAfter(nameSubject, subject); name != "" {
		return target{issuer: issuer, name: name}, false
	}
	if issuer == "" {
		return target{name: subject}, true
	}
	return target{issuer: issuer, subject: subject}, true
}

func decodeLockTarget(text string) (to target, literal bool) {
	if name := textAfter(nameSubject, text); name != "" {
		return target{name: name}, false
	}
	if group := textAfter(groupSubject, text); group != "" {
		return target{group: group}, false
	}
	if issuer, subject, _ := strings.Cut(textAfter(userSubject, text), separator); subject != "" {
		return target{issuer: issuer, subject: subject}, false
	}
	if issuer, name, _ := strings.Cut(textAfter(localSubject, text), separator); issuer != "" && name != "" {
		return target{issuer: issuer, name: name}, false
	}
	return target{subject: text}, true
}

// textAfter returns what follows a prefix, or "" if text does not have the prefix.
func textAfter(prefix, text string) string {
	if rest, ok := strings.CutPrefix(text, prefix); ok {
		return rest
	}
	return ""
}

// encode returns w with the Issuer, Subject and SID that have this meaning.
func (m meaning) encode(w Cutoff) Cutoff {
	w.SetIssuer(m.encodeIssuer())
	w.Subject = m.to.except.encode() + m.encodeSubject()
	w.SID = m.to.sid
	return w
}

// with returns a cutoff with this meaning, and the other fields of w.
func (m meaning) with(w Cutoff) *storedCutoff { return &storedCutoff{Cutoff: m.encode(w), meaning: m} }

func (m meaning) encodeIssuer() string {
	switch r := m.rule.(type) {
	case markRule:
		return markIssuer + r.after + ":" + strconv.FormatBool(r.timed) + ":" + m.to.issuer
	case grantRule:
		return grantIssuer + r.id + ":" + r.name + ":" + string(r.giver) + ":" + m.to.issuer
	case revocationRule:
		return revocationIssuer + r.id + ":" + m.to.issuer
	case memberRule:
		return memberIssuer + r.id + separator + strconv.FormatBool(r.left) + ":" + m.to.issuer
	case namesRule:
		return namesIssuer + r.hash + ":" + m.to.issuer
	case extensionRule:
		return extensionIssuer + r.of.String() + ":" + m.to.issuer
	case lockRule:
		return lockIssuer + r.id
	case unlockRule:
		return unlockIssuer + r.id
	}
	return m.to.issuer
}

func (m meaning) encodeSubject() string {
	_, ofLock := m.rule.(lockRule) // its Issuer has no room for the issuer of the target
	switch to := m.to; {
	case m.literal:
		return to.subject + to.name // at most one is set
	case m.rule == restoreMark:
		return anySubject
	case to.email != "":
		return emailSubject + to.email
	case to.group != "":
		return groupSubject + to.group
	case to.subject != "":
		return userSubject + to.issuer + separator + to.subject
	case ofLock && to.issuer != "":
		return localSubject + to.issuer + separator + to.name
	}
	return nameSubject + m.to.name
}

// markNames is what a mark or a note of names has in End.Message, as JSON.
type markNames struct {
	Email    string `json:"email,omitempty"`
	UserName string `json:"user_name,omitempty"`
	UPN      string `json:"upn,omitempty"`
}

func encodeNames(i *Identity) string {
	text, _ := json.Marshal(markNames{i.Email, i.UserName, i.UPN}) // never fails
	return string(text)
}

// markedUser returns the person of a mark, with names only.
func (w *storedCutoff) markedUser() Identity {
	var n markNames
	_ = json.Unmarshal([]byte(w.End.Message), &n) // without names, the subject is still known
	return Identity{Issuer: w.to.issuer, Subject: w.to.subject, Email: n.Email, UserName: n.UserName, UPN: n.UPN}
}

// ownerOf returns the owner in the ID of a lock: see Lock.Owner.
func ownerOf(id string) string { return id[:max(strings.LastIndexByte(id, '.'), 0)] }

func clientOf(owner string) string {
	client, _, _ := strings.Cut(owner, ".")
	return client
}
