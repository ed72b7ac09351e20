// SPDX-License-Identifier: Apache-2.0

package portrefusal

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// script is a program that has sent all its bytes.
type script struct {
	net.Conn
	sent io.Reader
	got  bytes.Buffer
}

func (s *script) Read(p []byte) (int, error)  { return s.sent.Read(p) }
func (s *script) Write(p []byte) (int, error) { return s.got.Write(p) }

func (s *script) SetReadDeadline(time.Time) error { return nil }

func answerTo(refuse Func, sent string, why Reason) string {
	program := &script{sent: strings.NewReader(sent)}
	_ = refuse(program, why) // the answer shows the result
	return program.got.String()
}

const (
	startup = "\x00\x00\x00\x09\x00\x03\x00\x00\x00"
	askGSS  = "\x00\x00\x00\x08\x04\xd2\x16\x30"
	cancel  = "\x00\x00\x00\x10\x04\xd2\x16\x2e12345678"
	get     = "GET / HTTP/1.1\r\nHost: 127.0.0.1:1\r\n\r\n"
)

func TestAnswers(t *testing.T) {
	hostile := Reason{Text: "no\r\n+OK\x00", Denied: true}
	for name, c := range map[string]struct{ got, want string }{
		"redis": {answerTo(Redis, "", hostile), "-ERR no +OK\r\n"},
		"ioredis": {answerTo(Redis, "*2\r\n$6\r\nclient\r\n$2\r\n\r\n\r\n*1\r\n$4\r\ninfo\r\nPING\r\n", hostile),
			strings.Repeat("-ERR no +OK\r\n", 3)},
		"mysql":  {answerTo(MySQL, "", hostile), "\x09\x00\x00\x00\xff\x15\x04no +OK"},
		"cancel": {answerTo(Postgres, cancel, hostile), ""},
		"postgres": {answerTo(Postgres, askGSS+startup, hostile),
			"NE\x00\x00\x00\x22SFATAL\x00VFATAL\x00C57P03\x00Mno +OK\x00\x00"},
	} {
		if c.got != c.want {
			t.Errorf("%s: %q, want %q", name, c.got, c.want)
		}
	}
}

func TestWebPagesDoNotLearnTheReason(t *testing.T) {
	why := Reason{Text: "laptop stolen"}
	if got := answerTo(HTTP, get, why); !strings.HasPrefix(got, "HTTP/1.1 503") || !strings.Contains(got, why.Text) {
		t.Errorf("curl gets %q", got)
	}

	rebound := strings.Replace(get, "127.0.0.1", "page.test", 1)
	if got := answerTo(HTTP, rebound, why); got == "" || strings.Contains(got, why.Text) {
		t.Errorf("a page gets %q", got)
	}
}

func TestEndPostgresSpeaksOnlyBetweenQueries(t *testing.T) {
	for last, speaks := range map[string]bool{"Z\x00\x00\x00\x05T": true, "half a": false} {
		var got bytes.Buffer
		if err := EndPostgres(&got, [PostgresTail]byte([]byte(last)), Reason{}); err != nil || (got.Len() > 0) != speaks {
			t.Errorf("after %q: %q, %v", last, &got, err)
		}
	}
}

func FuzzAnswersStayShort(f *testing.F) {
	f.Add(askGSS+startup, "text")
	f.Add(get, strings.Repeat("ä", 1000))
	f.Fuzz(func(t *testing.T, sent, text string) {
		for _, refuse := range []Func{Postgres, MySQL, Redis, HTTP, SSH} {
			if got := answerTo(refuse, sent, Reason{Text: text}); len(got) > 64<<10 {
				t.Errorf("%d bytes", len(got))
			}
		}
	})
}

func TestKubernetesGetsAStatusAndAWarning(t *testing.T) {
	why := Reason{Text: "ended: \"stolen\"\r\n", Denied: true}

	got := answerTo(Kubernetes, get, why)
	for _, want := range []string{"HTTP/1.1 403", `Warning: 299 - "ended: \"stolen\""`, `"message":"ended: \"stolen\""`} {
		if !strings.Contains(got, want) {
			t.Errorf("the answer lacks %s:\n%s", want, got)
		}
	}

	if got := answerTo(Kubernetes, "GET / HTTP/1.1\r\nHost: evil.test\r\n\r\n", why); strings.Contains(got, "stolen") {
		t.Errorf("a page can read the reason:\n%s", got)
	}
}

func TestLongTextLeavesTheCommandWhole(t *testing.T) {
	why := Reason{Text: strings.Repeat("stolen ", 100), Hint: "sign in again with `curfew login gw.example.com:8443`"}
	for name, got := range map[string]string{
		"redis": answerTo(Redis, "", why), "mysql": answerTo(MySQL, "", why), "postgres": answerTo(Postgres, startup, why),
		"ssh": answerTo(SSH, "", why), "http": answerTo(HTTP, get, why), "kubernetes": answerTo(Kubernetes, get, why),
	} {
		if !strings.Contains(got, "...; "+why.Hint) {
			t.Errorf("%s: %q", name, got)
		}
	}
}
