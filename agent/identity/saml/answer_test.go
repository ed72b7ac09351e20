// SPDX-License-Identifier: Apache-2.0

package saml_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beevik/etree"
	dsig "github.com/russellhaering/goxmldsig"

	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/fakesaml"
)

var asked = openid.AuthRequest{State: "state", Nonce: "nonce"}

// signIn gives a provider's answer to the agent, as the browser and package identity do.
func signIn(t testing.TB, p *saml.Provider, form url.Values) (openid.SignIn, string) {
	t.Helper()
	to := p.Receive(t.Context(), asked, form)
	if e := to.Get("error"); e != "" {
		return openid.SignIn{}, e
	}
	s, err := p.Exchange(t.Context(), asked, to.Get("code"), "")
	if err != nil {
		return s, err.Error()
	}
	return s, ""
}

// refusedFor reports whether err is an error with a reason in its text.
func refusedFor(err error, reason string) bool {
	return err != nil && strings.Contains(err.Error(), reason)
}

// The attributes of the usual providers become the user's identity.
func TestIdentity(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	const value, end = `"><saml:AttributeValue>`, "</saml:AttributeValue></saml:Attribute>"
	for name, attributes := range map[string]string{
		"Entra ID": `<saml:Attribute Name="http://schemas.microsoft.com/identity/claims/displayname` + value + "Alice A." + end +
			`<saml:Attribute Name="http://schemas.xmlsoap.org/ws/2005/05/identity/claims/emailaddress` + value + "alice@example.com" + end +
			`<saml:Attribute Name="http://schemas.microsoft.com/ws/2008/06/identity/claims/groups` + value + "dba</saml:AttributeValue><saml:AttributeValue>staff" + end +
			`<saml:Attribute Name="http://schemas.microsoft.com/claims/authnmethodsreferences` + value + "otp" + end,
		"Okta": `<saml:Attribute Name="displayName` + value + "Alice A." + end + `<saml:Attribute Name="email` + value + "alice@example.com" + end +
			`<saml:Attribute Name="groups` + value + "dba</saml:AttributeValue><saml:AttributeValue>staff" + end,
		"e-mail address as name": `<saml:Attribute Name="displayName` + value + "Alice A." + end + `<saml:Attribute Name="groups` + value + "dba</saml:AttributeValue><saml:AttributeValue>staff" + end,
	} {
		answer, subject := fakesaml.NewAnswer("id-nonce"), "alice"
		if name == "e-mail address as name" {
			subject = "alice@example.com"
			answer.NameID, answer.Format = subject, "urn:oasis:names:tc:SAML:1.1:nameid-format:emailAddress"
		}
		answer.Attributes = attributes
		answer.SessionExpires = time.Now().Add(time.Hour).UTC().Truncate(time.Second)
		d := answer.Document(t)
		idp.SignAssertion(t, d)
		s, e := signIn(t, p, fakesaml.Form(t, d))
		id := s.Identity
		if e != "" || id.Issuer != fakesaml.Issuer || id.Subject != subject || id.Name != "Alice A." || id.Email != "alice@example.com" || !slices.Equal(id.Groups, []string{"dba", "staff"}) ||
			id.ACR != "urn:oasis:names:tc:SAML:2.0:ac:classes:Password" || id.AuthTime.IsZero() || (name == "Entra ID") != slices.Equal(id.AMR, []string{"otp"}) {
			t.Errorf("%s: %q, %+v", name, e, id)
		}
		if s.SID == "" || !s.NotAfter.Equal(answer.SessionExpires) {
			t.Errorf("%s: session %q until %v", name, s.SID, s.NotAfter)
		}
	}
}

// Each answer has one fault. Its signatures are valid, unless the fault is there.
func TestRefusedAnswers(t *testing.T) {
	idp, other := fakesaml.New(t), fakesaml.New(t)
	old := fakesaml.New(t)
	old.UseAlgorithm(t, dsig.RSASHA1SignatureMethod)
	past := time.Now().Add(-time.Hour).UTC()
	signed := func(d *etree.Document) { idp.SignAssertion(t, d) }
	without := func(path string) func(*etree.Document) {
		return func(d *etree.Document) {
			e := d.FindElement(path)
			e.Parent().RemoveChild(e)
			signed(d)
		}
	}
	for name, tc := range map[string]struct {
		change func(*fakesaml.Answer)
		sign   func(*etree.Document)
		config func(*saml.Config)
		reason string // empty: the answer is valid
	}{
		"nothing":                       {},
		"nothing, whole answer signed":  {sign: func(d *etree.Document) { idp.SignResponse(t, d) }},
		"nothing, both signed":          {sign: func(d *etree.Document) { idp.SignAssertion(t, d); idp.SignResponse(t, d) }, config: requireSigned},
		"only the whole answer signed":  {reason: "assertion is not signed", sign: func(d *etree.Document) { idp.SignResponse(t, d) }, config: requireSigned},
		"no signature":                  {reason: "signature element not present", sign: func(*etree.Document) {}},
		"signature of another provider": {reason: "against trusted certs", sign: func(d *etree.Document) { other.SignAssertion(t, d) }},
		"SHA-1":                         {reason: "SHA-1", sign: func(d *etree.Document) { old.SignAssertion(t, d) }, config: func(c *saml.Config) { c.Metadata = old.Metadata() }},
		"changed after the signature":   {reason: "could not be verified", sign: func(d *etree.Document) { signed(d); d.FindElement("//NameID").SetText("mallory") }},
		"wrong audience":                {reason: "AudienceRestriction does not contain", change: func(a *fakesaml.Answer) { a.Audience = "https://other.example" }},
		"no audience":                   {reason: "no AudienceRestriction", change: func(a *fakesaml.Answer) { a.Audience = "" }},
		"wrong recipient":               {reason: "Recipient is not", change: func(a *fakesaml.Answer) { a.Recipient = "https://other.example" }},
		"wrong issuer":                  {reason: "response Issuer", change: func(a *fakesaml.Answer) { a.Issuer = "https://other.example" }},
		"wrong issuer of the assertion": {reason: "issuer is not", change: func(a *fakesaml.Answer) { a.AssertionIssuer = "https://other.example" }},
		"wrong destination":             {reason: "the destination is", change: func(a *fakesaml.Answer) { a.Destination = "https://other.example" }},
		"no destination":                {change: func(a *fakesaml.Answer) { a.Destination = "" }},
		"no destination, answer signed": {reason: "the destination is",
			change: func(a *fakesaml.Answer) { a.Destination = "" },
			sign:   func(d *etree.Document) { signed(d); idp.SignResponse(t, d) }},
		"no destination, no signature": {reason: "signature element not present",
			change: func(a *fakesaml.Answer) { a.Destination = "" }, sign: func(*etree.Document) {}},
		"no destination, wrong recipient": {reason: "Recipient is not",
			change: func(a *fakesaml.Answer) { a.Destination, a.Recipient = "", "https://other.example" }},
		"no destination, no recipient": {reason: "Recipient is not",
			change: func(a *fakesaml.Answer) { a.Destination, a.Recipient = "", "" }},
		"expired":              {reason: "Conditions is expired", change: func(a *fakesaml.Answer) { a.Expires = past }},
		"confirmation expired": {reason: "ConfirmationData is expired", change: func(a *fakesaml.Answer) { a.ConfirmationExpires = past }},
		"issued long ago":      {reason: "IssueInstant expired", change: func(a *fakesaml.Answer) { a.Issued = past }},
		"from the future":      {reason: "in the future", change: func(a *fakesaml.Answer) { a.Issued = time.Now().Add(time.Hour).UTC() }},
		"answer to another's request": {reason: "a different sign-in",
			change: func(a *fakesaml.Answer) { a.InResponseTo, a.AssertionInResponseTo = "id-other", "id-other" }},
		"assertion for another's request":    {reason: "possible request IDs", change: func(a *fakesaml.Answer) { a.AssertionInResponseTo = "id-other" }},
		"unsolicited response":               {reason: "unsolicited response", change: func(a *fakesaml.Answer) { a.InResponseTo, a.AssertionInResponseTo = "", "" }},
		"no authentication":                  {reason: "no AuthnStatement", change: func(a *fakesaml.Answer) { a.Authentications = nil }},
		"two authentications":                {reason: "2 authentication statements", change: func(a *fakesaml.Answer) { a.Authentications = []string{"a", "b"} }},
		"no subject":                         {reason: "has no Subject", sign: without("//Subject")},
		"no name":                            {reason: "no NameID", sign: without("//NameID")},
		"no conditions":                      {reason: "no Conditions", sign: without("//Conditions")},
		"no confirmation":                    {reason: "no bearer", sign: without("//SubjectConfirmation")},
		"empty confirmation":                 {reason: "no SubjectConfirmationData", sign: without("//SubjectConfirmationData")},
		"encrypted, but not signed":          {reason: "signature element not present", sign: func(d *etree.Document) { fakesaml.Encrypt(t, d.FindElement("//Assertion")) }},
		"transient name":                     {reason: "transient", change: func(a *fakesaml.Answer) { a.Format = "urn:oasis:names:tc:SAML:2.0:nameid-format:transient" }},
		"empty name":                         {reason: "sub is missing", change: func(a *fakesaml.Answer) { a.NameID = "" }},
		"name with a processing instruction": {reason: "processing instruction", change: func(a *fakesaml.Answer) { a.NameID = "alice<?x?>.evil" }},
		"comment that splits the name": {reason: "has a comment", change: func(a *fakesaml.Answer) { a.NameID = "alice.evil" }, sign: func(d *etree.Document) {
			signed(d)
			name := d.FindElement("//NameID")
			name.SetText("alice")
			name.CreateComment("")
			name.CreateText(".evil")
		}},
		"confirmation by a key": {reason: "no bearer", sign: func(d *etree.Document) {
			d.FindElement("//SubjectConfirmation").CreateAttr("Method", "urn:oasis:names:tc:SAML:2.0:cm:holder-of-key")
			signed(d)
		}},
		"subject attribute missing": {reason: "sub is missing", config: func(c *saml.Config) { c.Attributes.Subject = "uid" }},
		"groups left out because of their number": {reason: "in too many", change: func(a *fakesaml.Answer) {
			a.Attributes = `<saml:Attribute Name="http://schemas.microsoft.com/claims/groups.link"><saml:AttributeValue>x</saml:AttributeValue></saml:Attribute>`
		}},
	} {
		answer := fakesaml.NewAnswer("id-nonce")
		if tc.change != nil {
			tc.change(answer)
		}
		d := answer.Document(t)
		if tc.sign == nil {
			tc.sign = signed
		}
		tc.sign(d)
		config := func(*saml.Config) {}
		if tc.config != nil {
			config = tc.config
		}
		s, err := idp.Connect(t, config).ByName("fake").SignIn(t.Context(), asked, fakesaml.Form(t, d))
		if tc.reason == "" && s.Identity.Subject != "alice" || tc.reason != "" && !refusedFor(err, tc.reason) {
			t.Errorf("%s: %v, %+v; want %q", name, err, s.Identity, tc.reason)
		}
	}
}

func requireSigned(c *saml.Config) { c.SignedAssertions = true }

// The provider's own refusal reaches the user.
func TestProviderRefuses(t *testing.T) {
	answer := fakesaml.NewAnswer("id-nonce")
	answer.Status = "NoAuthnContext"
	if _, e := signIn(t, fakesaml.New(t).Connect(t).ByName("fake"), fakesaml.Form(t, answer.Document(t))); e != "NoAuthnContext" {
		t.Errorf("error %q", e)
	}
}

// An answer can be used once.
func TestReplayedAnswer(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	d := fakesaml.NewAnswer("id-nonce").Document(t)
	idp.SignAssertion(t, d)
	code := p.Receive(t.Context(), asked, fakesaml.Form(t, d)).Get("code")
	if _, err := p.Exchange(t.Context(), openid.AuthRequest{Nonce: "another"}, code, ""); err == nil {
		t.Error("another sign-in gets the answer")
	}
	if _, err := p.Exchange(t.Context(), asked, code, ""); err != nil {
		t.Error(err)
	}
	if _, err := p.Exchange(t.Context(), asked, code, ""); err == nil {
		t.Error("the answer can be used twice")
	}
}

// A user who posts many valid answers, and never uses them, leaves room for other users.
func TestOneUserCannotFillTheAnswers(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	kept := func(user string, n int) bool {
		answer := fakesaml.NewAnswer(fmt.Sprint("id-", user, n))
		answer.NameID = user
		d := answer.Document(t)
		idp.SignAssertion(t, d)
		return p.Receive(t.Context(), openid.AuthRequest{Nonce: fmt.Sprint(user, n)}, fakesaml.Form(t, d)).Has("code")
	}
	for n := 0; kept("mallory", n); n++ {
		if n == 100 {
			t.Fatal("the agent keeps 100 answers of one user")
		}
	}
	if !kept("alice", 0) {
		t.Error("another user's answer is refused")
	}
}

// Documents that need much work, or try to read files, are refused before anything parses them.
func TestHostileDocuments(t *testing.T) {
	p := fakesaml.New(t).Connect(t).ByName("fake")
	const root = `<samlp:Response xmlns:samlp="urn:oasis:names:tc:SAML:2.0:protocol" ID="a">`
	for name, tc := range map[string]struct{ document, reason string }{
		"external entity":     {`<!DOCTYPE x [<!ENTITY f SYSTEM "file:///etc/passwd">]>` + root + `&f;</samlp:Response>`, "document type"},
		"entity bomb":         {`<!DOCTYPE x [<!ENTITY a "aaaa"><!ENTITY b "&a;&a;&a;">]>` + root + `&b;</samlp:Response>`, "document type"},
		"deep":                {root + strings.Repeat("<a>", 100_000), "too many"},
		"many elements":       {root + strings.Repeat("<a/>", 50_000) + "</samlp:Response>", "too many"},
		"many attributes":     {root + "<a " + strings.Repeat(`x="" `, 10_000) + "/></samlp:Response>", "too many"},
		"another message":     {strings.ReplaceAll(root, "Response", "LogoutRequest") + "</samlp:LogoutRequest>", "the root is"},
		"an ID used twice":    {root + `<x ID="a"/></samlp:Response>`, "used twice"},
		"two roots":           {root + "</samlp:Response><x/>", "second root"},
		"not well-formed":     {root, "unexpected EOF"},
		"nothing":             {"", "EOF"},
		"megabytes of spaces": {root + strings.Repeat(" ", 1<<20) + "</samlp:Response>", "larger than"},
	} {
		if _, err := p.SignIn(t.Context(), asked, fakesaml.FormOf([]byte(tc.document))); !refusedFor(err, tc.reason) {
			t.Errorf("%s: %v, want %q", name, err, tc.reason)
		}
	}
}

// Encryption does not hide an assertion from the rules for documents.
func TestHostileEncryptedAssertions(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	for reason, insert := range map[string]func(name *etree.Element){
		"has a comment": func(e *etree.Element) { e.CreateComment("") },
		"document type": func(e *etree.Element) { e.CreateDirective(`DOCTYPE x [<!ENTITY f SYSTEM "file:///etc/passwd">]`) },
		"too many": func(e *etree.Element) {
			for range 20_000 {
				e.CreateElement("a")
			}
		},
	} {
		d := fakesaml.NewAnswer("id-nonce").Document(t)
		idp.SignAssertion(t, d)
		insert(d.FindElement("//NameID"))
		fakesaml.Encrypt(t, d.FindElement("//Assertion"))
		if _, err := p.SignIn(t.Context(), asked, fakesaml.Form(t, d)); !refusedFor(err, reason) {
			t.Errorf("%v, want %q", err, reason)
		}
	}
}

func TestUserNames(t *testing.T) {
	idp := fakesaml.New(t)
	p := idp.Connect(t).ByName("fake")
	const claims = "http://schemas.xmlsoap.org/ws/2005/05/identity/claims/"
	for _, tc := range []struct{ attribute, value, want string }{
		{"uid", "aexample", "aexample"}, {claims + "upn", "a@corp.example", "a@corp.example"},
		{claims + "name", "a@corp.example", "a@corp.example"}, {claims + "name", "Alice A.", ""},
	} {
		answer := fakesaml.NewAnswer("id-nonce")
		answer.Attributes = `<saml:Attribute Name="` + tc.attribute + `"><saml:AttributeValue>` + tc.value +
			"</saml:AttributeValue></saml:Attribute>"
		d := answer.Document(t)
		idp.SignAssertion(t, d)
		if s, e := signIn(t, p, fakesaml.Form(t, d)); e != "" || s.Identity.UserName != tc.want || s.IssuedAt.IsZero() {
			t.Errorf("%+v: %q, %+v", tc, e, s)
		}
	}
}

func TestOddGroups(t *testing.T) {
	idp := fakesaml.New(t)
	odd := []string{"dba", "Sales\u00a0EMEA", "営業\u3000一課", " ops", "CN=x" + strings.Repeat(",OU=Regional Unit", 16)}
	answer := fakesaml.NewAnswer("id-nonce")
	answer.Attributes = fakesaml.Attribute("groups", append(odd, "")...)
	d := answer.Document(t)
	idp.SignAssertion(t, d)
	if s, e := signIn(t, idp.Connect(t).ByName("fake"), fakesaml.Form(t, d)); !slices.Equal(s.Identity.Groups, odd) {
		t.Errorf("%q, %q", e, s.Identity.Groups)
	}
}
