// SPDX-License-Identifier: Apache-2.0

package page

import (
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// Messages can contain text of others. It must not become HTML, not even within commands.
func TestWrite(t *testing.T) {
	for status, mark := range map[int]string{200: "<main>", 403: `<main class="bad">`} {
		w := httptest.NewRecorder()
		Write(w, status, "<b>title", "<b>message & `<i>command`", "run `curfew login` again, `or")
		body := w.Body.String()
		for _, want := range []string{mark, "<h1>&lt;b&gt;title</h1>", "<p>&lt;b&gt;message &amp; <code>&lt;i&gt;command</code>.</p>",
			"<p>run <code>curfew login</code> again, `or.</p>"} {
			if !strings.Contains(body, want) {
				t.Errorf("%d: no %q in\n%s", status, want, body)
			}
		}
		if csp := w.Header().Get("Content-Security-Policy"); w.Code != status || strings.Contains(csp, "unsafe") || !strings.HasPrefix(csp, "default-src 'none'") {
			t.Errorf("status %d, policy %q", w.Code, csp)
		}
		if _, rest, _ := strings.Cut(body, "<style>"); !strings.HasPrefix(rest, style+"</style>") {
			t.Errorf("the policy allows another style than that of the page:\n%s", body)
		}
	}
	w := httptest.NewRecorder()
	if Write(w, 200, "t", "m", ""); strings.Count(w.Body.String(), "<p>") != 1 {
		t.Errorf("an empty hint is shown:\n%s", w.Body)
	}
}

// The policy allows the form's script and no other, and the values stay text.
func TestWriteForm(t *testing.T) {
	w := httptest.NewRecorder()
	WriteForm(w, `https://idp.test/sso?a=1&b="`, url.Values{"RelayState": {`"><script>`}})
	body, csp := w.Body.String(), w.Header().Get("Content-Security-Policy")
	for _, want := range []string{`action="https://idp.test/sso?a=1&amp;b=%22"`, `value="&#34;&gt;&lt;script&gt;"`,
		"<script>" + submit + "</script>", "<button>"} {
		if !strings.Contains(body, want) {
			t.Errorf("no %q in\n%s", want, body)
		}
	}
	if !strings.HasPrefix(csp, "default-src 'none'") || !strings.HasSuffix(csp, "script-src "+hashSource(submit)) {
		t.Errorf("policy %q", csp)
	}
	w = httptest.NewRecorder()
	Write(w, 200, "t", "m", "")
	if csp := w.Header().Get("Content-Security-Policy"); strings.Contains(csp+w.Body.String(), "script") ||
		!strings.Contains(csp, "frame-ancestors 'none'; form-action 'none'") {
		t.Errorf("another page has the policy %q:\n%s", csp, w.Body)
	}
}

// People copy a command, so it gets no full stop and keeps its backquotes.
func TestCommandAtTheEndOfAHint(t *testing.T) {
	w := httptest.NewRecorder()
	Write(w, 403, "t", "m", "run this: curfew grant \"\\`<b>\\`\" prod")

	want := "<p>run this:</p>\n<pre>curfew grant &#34;\\`&lt;b&gt;\\`&#34; prod</pre>\n"
	if !strings.Contains(w.Body.String(), want) {
		t.Errorf("no %q in\n%s", want, w.Body)
	}
}
