// SPDX-License-Identifier: Apache-2.0

// Package fakesaml makes and signs the messages of a SAML provider, valid ones and others, for tests.
package fakesaml

import (
	"bytes"
	"compress/flate"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/beevik/etree"
	"github.com/crewjam/saml/xmlenc"
	dsig "github.com/russellhaering/goxmldsig"

	"github.com/curfew-proxy/curfew/agent/identity/saml"
	"github.com/curfew-proxy/curfew/test/kit/simplesaml"
)

const (
	// Issuer is the provider's entity ID.
	Issuer = "https://idp.example/saml"
	// SSO and SLO are where it takes messages from browsers.
	SSO, SLO = Issuer + "/sso", Issuer + "/slo"
	agent    = "https://agent.example"
)

// Answer has what an answer to a sign-in says. The zero value of a field leaves its element or attribute out.
type Answer struct {
	Destination, Issuer, InResponseTo, Status                   string
	AssertionIssuer, Recipient, AssertionInResponseTo, Audience string
	NameID, Format, Attributes                                  string // Attributes is XML
	SessionIndex                                                string
	Issued, Expires, ConfirmationExpires, SessionExpires        time.Time
	Authentications                                             []string // authentication contexts
}

// NewAnswer returns a valid answer to a request. It says that alice has signed in.
func NewAnswer(request string) *Answer {
	now := time.Now().UTC()
	return &Answer{Destination: agent + "/callback/fake", Issuer: Issuer, InResponseTo: request, Status: "Success",
		AssertionIssuer: Issuer, Recipient: agent + "/callback/fake", AssertionInResponseTo: request, Audience: agent + "/saml/fake",
		NameID: "alice", SessionIndex: "_7", Format: "urn:oasis:names:tc:SAML:2.0:nameid-format:persistent",
		Issued: now, Expires: now.Add(time.Minute), ConfirmationExpires: now.Add(time.Minute), Authentications: []string{"urn:oasis:names:tc:SAML:2.0:ac:classes:Password"}}
}

// Attribute returns an element for Answer.Attributes.
func Attribute(name string, values ...string) string {
	var b strings.Builder
	for _, v := range values {
		b.WriteString("<saml:AttributeValue>" + template.HTMLEscapeString(v) + "</saml:AttributeValue>")
	}
	return `<saml:Attribute Name="` + name + `">` + b.String() + "</saml:Attribute>"
}

var answerXML = template.Must(template.New("").Funcs(template.FuncMap{"time": func(t time.Time) string { return t.Format(time.RFC3339) }}).Parse(
	`<samlp:Response xmlns:samlp="urn:oasis:names:tc:SAML:2.0:protocol" xmlns:saml="urn:oasis:names:tc:SAML:2.0:assertion" ID="_response" Version="2.0" IssueInstant="{{time .Issued}}"
{{- with .Destination}} Destination="{{.}}"{{end}}{{with .InResponseTo}} InResponseTo="{{.}}"{{end}}><saml:Issuer>{{.Issuer}}</saml:Issuer>
<samlp:Status><samlp:StatusCode Value="urn:oasis:names:tc:SAML:2.0:status:{{.Status}}"/></samlp:Status>
<saml:Assertion ID="_assertion" Version="2.0" IssueInstant="{{time .Issued}}"><saml:Issuer>{{.AssertionIssuer}}</saml:Issuer>
<saml:Subject><saml:NameID Format="{{.Format}}">{{.NameID}}</saml:NameID><saml:SubjectConfirmation Method="urn:oasis:names:tc:SAML:2.0:cm:bearer">
<saml:SubjectConfirmationData NotOnOrAfter="{{time .ConfirmationExpires}}" Recipient="{{.Recipient}}"{{with .AssertionInResponseTo}} InResponseTo="{{.}}"{{end}}/></saml:SubjectConfirmation></saml:Subject>
<saml:Conditions NotBefore="{{time .Issued}}" NotOnOrAfter="{{time .Expires}}">{{with .Audience}}<saml:AudienceRestriction><saml:Audience>{{.}}</saml:Audience></saml:AudienceRestriction>{{end}}</saml:Conditions>
{{range .Authentications}}<saml:AuthnStatement AuthnInstant="{{time $.Issued}}" SessionIndex="{{$.SessionIndex}}"
{{- if not $.SessionExpires.IsZero}} SessionNotOnOrAfter="{{time $.SessionExpires}}"{{end -}}
><saml:AuthnContext><saml:AuthnContextClassRef>{{.}}</saml:AuthnContextClassRef></saml:AuthnContext></saml:AuthnStatement>{{end}}
{{with .Attributes}}<saml:AttributeStatement>{{.}}</saml:AttributeStatement>{{end}}</saml:Assertion></samlp:Response>`))

// Document returns the answer without signatures.
func (a *Answer) Document(t testing.TB) *etree.Document {
	t.Helper()
	var b bytes.Buffer
	if err := answerXML.Execute(&b, a); err != nil {
		t.Fatal(err)
	}
	d := etree.NewDocument()
	if err := d.ReadFromBytes(b.Bytes()); err != nil {
		t.Fatal(err)
	}
	return d
}

// Provider signs messages.
type Provider struct {
	certificate, key []byte // PEM
	signer           *dsig.SigningContext
}

// New returns a provider with a key of its own.
func New(t testing.TB) *Provider {
	t.Helper()
	p := &Provider{}
	p.certificate, p.key = simplesaml.NewKeyPair()
	pair, err := tls.X509KeyPair(p.certificate, p.key)
	if err != nil {
		t.Fatal(err)
	}
	p.signer = dsig.NewDefaultSigningContext(dsig.TLSCertKeyStore(pair))
	p.signer.Canonicalizer = dsig.MakeC14N10ExclusiveCanonicalizerWithPrefixList("")
	p.UseAlgorithm(t, dsig.RSASHA256SignatureMethod)
	return p
}

// UseAlgorithm changes how the provider signs.
func (p *Provider) UseAlgorithm(t testing.TB, algorithm string) {
	t.Helper()
	if err := p.signer.SetSignatureMethod(algorithm); err != nil {
		t.Fatal(err)
	}
}

// Metadata returns the provider's metadata.
func (p *Provider) Metadata() []byte {
	certificate := strings.Join(strings.Split(strings.TrimSpace(string(p.certificate)), "\n")[1:], "")
	return fmt.Appendf(nil, `<EntityDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata" entityID="%s"><IDPSSODescriptor protocolSupportEnumeration="urn:oasis:names:tc:SAML:2.0:protocol">
<KeyDescriptor use="signing"><KeyInfo xmlns="http://www.w3.org/2000/09/xmldsig#"><X509Data><X509Certificate>%s</X509Certificate></X509Data></KeyInfo></KeyDescriptor>
<SingleLogoutService Binding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-Redirect" Location="%s" ResponseLocation="%s/answers"/>
<SingleSignOnService Binding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-Redirect" Location="%s"/></IDPSSODescriptor></EntityDescriptor>`,
		Issuer, strings.TrimSuffix(certificate, "-----END CERTIFICATE-----"), SLO, SLO, SSO)
}

// Config returns the agent's configuration for the provider, whose name is "fake".
func (p *Provider) Config() saml.Config {
	certificate, key := simplesaml.KeyPair()
	return saml.Config{Name: "fake", Issuer: Issuer, Metadata: p.Metadata(), EntityID: agent + "/saml/fake", RedirectURL: agent + "/callback/fake", LogoutURL: agent + "/saml-logout/fake",
		Certificate: certificate, Key: key}
}

// Connect returns the agent's list of providers with this one. Change can change the configuration.
func (p *Provider) Connect(t testing.TB, change ...func(*saml.Config)) *saml.Providers {
	t.Helper()
	c := p.Config()
	for _, f := range change {
		f(&c)
	}
	list, err := saml.NewProviders([]saml.Config{c}, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// SignResponse signs the whole answer.
func (p *Provider) SignResponse(t testing.TB, d *etree.Document) { d.SetRoot(p.sign(t, d.Root())) }

// SignAssertion signs the assertion of an answer.
func (p *Provider) SignAssertion(t testing.TB, d *etree.Document) {
	assertion := d.Root().SelectElement("Assertion")
	at := assertion.Index()
	// Alone, the assertion has the namespaces that it inherits here.
	assertion.CreateAttr("xmlns:saml", "urn:oasis:names:tc:SAML:2.0:assertion")
	signed := p.sign(t, assertion)
	d.Root().RemoveChildAt(at)
	d.Root().InsertChildAt(at, signed)
}

func (p *Provider) sign(t testing.TB, e *etree.Element) *etree.Element {
	t.Helper()
	signed, err := p.signer.SignEnveloped(e)
	if err != nil {
		t.Fatal(err)
	}
	return signed
}

// Encrypt replaces an assertion by an encrypted one that the agent can read.
func Encrypt(t testing.TB, assertion *etree.Element) {
	t.Helper()
	EncryptWith(t, assertion, xmlenc.AES256GCM)
}

// EncryptWith is Encrypt with a given cipher.
func EncryptWith(t testing.TB, assertion *etree.Element, cipher xmlenc.BlockCipher) {
	t.Helper()
	d := etree.NewDocument()
	d.SetRoot(assertion.Copy())
	plain, err := d.WriteToBytes()
	if err != nil {
		t.Fatal(err)
	}
	certificate, _ := simplesaml.KeyPair()
	block, _ := pem.Decode(certificate)
	agent, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	encrypter := xmlenc.OAEP()
	encrypter.BlockCipher = cipher
	data, err := encrypter.Encrypt(agent, plain, nil)
	if err != nil {
		t.Fatal(err)
	}
	data.CreateAttr("Type", "http://www.w3.org/2001/04/xmlenc#Element")
	encrypted := etree.NewElement("saml:EncryptedAssertion")
	encrypted.AddChild(data)
	parent, at := assertion.Parent(), assertion.Index()
	parent.RemoveChildAt(at)
	parent.InsertChildAt(at, encrypted)
}

// Form returns the form in which a browser posts an answer.
func Form(t testing.TB, d *etree.Document) url.Values {
	t.Helper()
	b, err := d.WriteToBytes()
	if err != nil {
		t.Fatal(err)
	}
	return FormOf(b)
}

// FormOf is Form for any document.
func FormOf(document []byte) url.Values {
	return url.Values{"SAMLResponse": {base64.StdEncoding.EncodeToString(document)}}
}

// LogoutRequest returns a request to end the session of a user with a session index.
func LogoutRequest(id, nameID, index string) string {
	if index != "" {
		index = "<samlp:SessionIndex>" + index + "</samlp:SessionIndex>"
	}
	return fmt.Sprintf(`<samlp:LogoutRequest xmlns:samlp="urn:oasis:names:tc:SAML:2.0:protocol" xmlns:saml="urn:oasis:names:tc:SAML:2.0:assertion" ID="%s" Version="2.0" IssueInstant="%s" Destination="%s"><saml:Issuer>%s</saml:Issuer><saml:NameID>%s</saml:NameID>%s</samlp:LogoutRequest>`,
		id, time.Now().UTC().Format(time.RFC3339), agent+"/saml-logout/fake", Issuer, nameID, index)
}

// Redirect returns the signed query with which a message is sent through a redirect. Param is SAMLRequest or SAMLResponse.
func (p *Provider) Redirect(t testing.TB, param, message, relayState string) string {
	t.Helper()
	query := param + "=" + url.QueryEscape(Deflate(message)) + "&RelayState=" + url.QueryEscape(relayState) + "&SigAlg=" + url.QueryEscape(dsig.RSASHA256SignatureMethod)
	signature, err := p.signer.SignString(query)
	if err != nil {
		t.Fatal(err)
	}
	return query + "&Signature=" + url.QueryEscape(base64.StdEncoding.EncodeToString(signature))
}

// SignMessage returns a message with a signature in it, encoded for a form.
func (p *Provider) SignMessage(t testing.TB, message string) string {
	t.Helper()
	d := etree.NewDocument()
	if err := d.ReadFromString(message); err != nil {
		t.Fatal(err)
	}
	d.SetRoot(p.sign(t, d.Root()))
	b, err := d.WriteToBytes()
	if err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(b)
}

// Deflate compresses and encodes a message for a redirect.
func Deflate(message string) string {
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.BestCompression) // fails only for a wrong level
	_, _ = w.Write([]byte(message))                    // a buffer never fails
	_ = w.Close()
	return base64.StdEncoding.EncodeToString(b.Bytes())
}
