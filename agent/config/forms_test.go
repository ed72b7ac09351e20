// SPDX-License-Identifier: Apache-2.0

package config

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// savedAs has the ways in which editors and shells save a text.
var savedAs = map[string]func(string) string{
	"byte order mark":    func(s string) string { return "\ufeff" + s },
	"CRLF":               crlf,
	"UTF-16 and CRLF":    func(s string) string { return inUTF16(unicode.LittleEndian, "\ufeff"+crlf(s)) },
	"UTF-16, big-endian": func(s string) string { return inUTF16(unicode.BigEndian, "\ufeff"+s) },
}

func crlf(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }

func inUTF16(order unicode.Endianness, s string) string {
	s, _ = unicode.UTF16(order, unicode.IgnoreBOM).NewEncoder().String(s) // it has all characters
	return s
}

// inBraces returns a configuration with one service that has more keys.
func inBraces(more string) string {
	return "services:\n  - {name: x, upstream: 'a:1', allow: 'true', " + more + "}\n"
}

func withProvider(more string) string {
	return minimal + "providers:\n  - {name: a, issuer: 'https://idp', " + more + "}\n"
}

const twoServices = minimal + "  - {name: b, upstream: '10.0.0.5:5432', allow: 'true'}\n"

// forms has ordinary ways to write a configuration, each with the clean way.
var forms = map[string]struct{ text, clean string }{
	"allow: true":       {strings.Replace(minimal, "'true'", "true", 1), minimal},
	"allow: False":      {strings.Replace(minimal, "'true'", "False", 1), strings.Replace(minimal, "true", "false", 1)},
	"address in braces": {inBraces("listen: [0.0.0.0:5432]"), inBraces("listen: ['0.0.0.0:5432']")},
	"addresses in braces": {inBraces("listen: [:1,localhost:2 , 10.0.0.1:3]"),
		inBraces("listen: ['0.0.0.0:1', '127.0.0.1:2', '10.0.0.1:3']")},
	"colons in braces": {inBraces("alpn: [urn:a:b, https://a:1/b, a:*, 1:02]"),
		inBraces("alpn: ['urn:a:b', 'https://a:1/b', 'a:*', '1:02']")},
	"no space in braces":  {inBraces("protocol:ssh"), inBraces("protocol: ssh")},
	"JSON with tabs":      {"{\n\t\"services\":\n\t[{\"name\":\"db\",\"upstream\":\"10.0.0.5:5432\",\"allow\":\"true\"}]\n}", minimal},
	"one value":           {minimal + "listen: 10.0.0.1:1", minimal + "listen: [10.0.0.1:1]"},
	"one section":         {strings.Replace(minimal, "-", " ", 1), minimal},
	"one role":            {minimal + "admins: {allow: true, roles: View}", minimal + "admins: [{allow: 'true', roles: [view]}]"},
	"empty sections":      {"tls:\nsessions:\n  # max: 1" + minimal + "    require:\n    opa:\nlimits: ~\ncluster:", minimal},
	"empty lists":         {"providers:" + minimal + "    listen:\nadmins:\n", minimal},
	"empty in braces":     {inBraces("require: , alpn: "), inBraces("")},
	"list without indent": {strings.ReplaceAll(minimal, "\n  ", "\n"), minimal},
	"slash after state":   {minimal + "state: /var/lib/x/", minimal + "state: /var/lib/x/\naudit: {dir: /var/lib/audit}"},
	"days":                {minimal + "audit: {keep: 7d}", minimal + "audit: {keep: 168h}"},
	"weeks and words":     {minimal + "audit: {keep: 1w 1.5 days}", minimal + "audit: {keep: 204h}"},
	"port alone":          {minimal + "listen: :8443", minimal + "listen: [0.0.0.0:8443]"},
	"localhost":           {minimal + "listen: [localhost:8443]", minimal + "listen: [127.0.0.1:8443]"},
	"Postgres":            {inBraces("protocol: Postgres"), inBraces("protocol: postgres")},
	"postgresql":          {inBraces("protocol: postgresql"), inBraces("protocol: postgres")},
	"mariadb":             {inBraces("protocol: mariadb"), inBraces("protocol: mysql")},
	"OIDC":                {withProvider("client_id: x, type: OIDC"), withProvider("client_id: x")},
	"number as text":      {withProvider("client_id: 0012.50"), withProvider("client_id: '0012.50'")},
	"number in quotes":    {inBraces("max_connections: '5'"), inBraces("max_connections: 5")},
	"yes":                 {inBraces("proxy_protocol: yes"), inBraces("proxy_protocol: true")},
	"directive":           {"%YAML 1.2\n---" + minimal + "...\n", minimal},
	"aliases":             {"services:\n- {name: db, upstream: &u 10.0.0.5:5432, allow: &a true}\n- {name: b, upstream: *u, allow: *a}", twoServices},
	"merge key":           {strings.Replace(minimal, "- ", "- &db\n    ", 1) + "  - <<: *db\n    name: b\n", twoServices},
	"own keys win, then the first source": {"x-a: &a\n  allow: true\nx-b: &b {allow: false, upstream: 10.0.0.5:5432, name: b}\n" +
		"x-c: &c\n  <<: [*a, *b]\nservices:\n  - {name: db, <<: *c}\n  - *c\n", twoServices},
	"anchor defined again": {"x-a: &a false\nx-b: &a true" + strings.Replace(minimal, "'true'", "*a", 1), minimal},
	"credentials": {minimal + "tls:\n  certificate: ${CREDENTIALS_DIRECTORY}/c\n  key: $CREDENTIALS_DIRECTORY/k\n",
		minimal + "tls: {certificate: /credentials/c, key: /credentials/k}"},
}

func parseText(text string) (*Config, error) {
	return parse("f.yaml", "/", []byte(text), noFiles)
}

func TestFormsEqualTheCleanOne(t *testing.T) {
	t.Setenv(credentialsVariable, "/credentials")
	for name, tc := range forms {
		want, err := parseText(tc.clean)
		if err != nil {
			t.Fatalf("%s, clean: %v", name, err)
		}
		if got, err := parseText(tc.text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v\nhave %+v\nwant %+v", name, err, got, want)
		}
	}
}

func TestAmbiguousFormsNameTheCause(t *testing.T) {
	t.Setenv(credentialsVariable, "")
	for _, tc := range []struct{ text, want string }{
		{"services:\n\t- name: db\n", ":2:1: this line is indented with a tab"},
		{minimal + "\tprotocol: ssh\n", ":6:1: this line is indented with a tab"},
		{minimal + "sessions:\n  max: 1\n  \tconnections: 1\n", ":8:3: this line is indented with a tab"},
		{minimal + "sessions:\n\u00a0\u00a0max: 1\n", "indented with a non-breaking space"},
		{"name:\u00a0a" + minimal, "a non-breaking space follows"},
		{minimal + "    upstream_tls:\n", "could mean TLS or no TLS"},
		{withProvider("client_id: x, scopes: "), "could mean none or the default"},
		{withProvider("client_id: x, scopes: profile email"), "looks like more than one value"},
		{minimal + "    upstream_tls: true\n", "use {} for TLS"},
		{minimal + "machines:\n- allow: true\n  subjects:\n  # - ci\n", "could mean none or any"},
		{minimal + "    require: {acr: }\n", "could mean none or any"},
		{strings.Replace(minimal, "'true'", "identity.subject != 'j\xf6rg'", 1),
			"a character in this expression can't be read"},
		{minimal + "listen: 8443", "localhost:8443 for this host only"},
		{minimal + "listen: gateway:8443", "not a name"},
		{minimal + "audit: {keep: 6M}", "the units ms, s, m, h, d, or w"},
		{minimal + "audit: {keep: 99999w}", "shorter than 292 years"},
		{minimal + "name: *a", "the anchor &a isn't fully defined"},
		{minimal + "x-a: &a [*a]", "the anchor &a isn't fully defined"},
		{minimal + "<<: text", "<< expects keys and values"},
		{minimal + "<<: {}\n<<: {}", "<< appears twice"},
		{minimal + "<<: {name: a, name: b}", "this key appears twice"},
		{minimal + "defaults: &a {}", "must start with x-"},
		{withProvider("client_id: x, ca_file: ${CREDENTIALS_DIRECTORY}/ca"), "must be quoted"},
		{withProvider("client_id: x, ca_file: '${CREDENTIALS_DIRECTORY}/ca'"), "is not set; add LoadCredential=ca:FILE"},
		{withProvider("client_id: x, ca_file: '${HOME}/ca'"), "other variables and ~ are not"},
		{savedAs["UTF-16 and CRLF"](minimal) + "name: ab\n", "only partly UTF-16"},
		{inUTF16(unicode.LittleEndian, minimal), "save it as UTF-8"},
		{minimal + "\ufeffname: a\n", ":6:1: this line starts with a byte order mark"},
	} {
		if _, err := load(t, tc.text); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%q:\nhave %v\nwant %s", tc.text, err, tc.want)
		}
	}
}

func TestEveryKindOfFileIsDecoded(t *testing.T) {
	cert, key := pair(t)
	files := map[string]string{
		"cert.pem": string(cert), "key.pem": string(key), "ca.pem": string(cert), "secret": "s3cret\n",
		"tokens": strings.Repeat("t", minBearerToken) + "\n", "keys": goodKeys,
		"curfew.yaml": "# gateway\n" + inBraces("protocol: mysql, cancel_as: {user: ü, password_file: secret}") +
			strings.TrimPrefix(withFiles, minimal) + "webhooks: [{name: a, token_file: tokens}]\n" +
			"machines: [{name: m, issuer: i, audience: a, subjects: [s], jwks_file: keys}]\n",
	}
	dir := t.TempDir()
	loadAs := func(save func(string) string) (*Config, error) {
		for name, text := range files {
			put(t, dir, name, []byte(save(text)))
		}
		return Load(filepath.Join(dir, "curfew.yaml"), hooks)
	}
	want, err := loadAs(strings.Clone)
	if err != nil {
		t.Fatal(err)
	}
	for name, save := range savedAs {
		if got, err := loadAs(save); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestWarnings(t *testing.T) {
	t.Setenv(credentialsVariable, "")
	hooks := hooks
	hooks.Credentials = filepath.Dir(write(t, "good", "s3cret", 0o400))
	put(t, hooks.Credentials, "cut", []byte("\xff\xfes\x003"))
	for keys, want := range map[string]string{
		"client_id: B\xfcro": "not UTF-8",
		"client_id: x, client_secret_file: $CREDENTIALS_DIRECTORY/good": "",
		"client_id: x, client_secret_file: $CREDENTIALS_DIRECTORY/new":  "not checked",
		"client_id: x, client_secret_file: $CREDENTIALS_DIRECTORY/cut":  "malformed UTF-16",
	} {
		got := ""
		hooks.Warn = func(p *Problem) { got += p.Error() }
		text := strings.Replace(withProvider(keys), ":5432", ":9000", 1) // a database has its own warning
		_, err := Load(write(t, "curfew.yaml", text, 0o600), hooks)
		if err != nil || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %v, warning %q, want %q", keys, err, got, want)
		}
	}
}

func TestWordForAPolicyGetsAHint(t *testing.T) {
	hooks := Hooks{SkipFiles: true, Rules: fakeRules{"undeclared reference"}}
	_, err := parse("f.yaml", "/", []byte("services: [{name: db, upstream: 10.0.0.5:5432, allow: Yes}]"), hooks)
	if err == nil || !strings.Contains(err.Error(), "true allows everyone") {
		t.Error(err)
	}
}
