// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/crewjam/saml"
	"golang.org/x/text/encoding/charmap"

	"github.com/curfew-proxy/curfew/internal/net/outage"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// maxMetadata is the maximum length of metadata. Some providers publish 100 KiB.
const maxMetadata = 1 << 20

var errEncoding = errors.New("this encoding is not supported; save the metadata as UTF-8")

// CheckMetadata returns the error that a provider would have with this document as Config.Metadata.
func CheckMetadata(document []byte, issuer string) error {
	_, err := parseMetadata(document, issuer)
	return err
}

// parseMetadata returns the description of an issuer. Its endpoints and keys are the only parts that are used.
func parseMetadata(document []byte, issuer string) (*saml.EntityDescriptor, error) {
	document = textfile.Decode(document)
	if len(document) > maxMetadata {
		return nil, fmt.Errorf("more than %d bytes", maxMetadata)
	}
	if bytes.HasPrefix(document, []byte{0}) || bytes.HasPrefix(document, []byte("<\x00")) {
		return nil, errEncoding
	}
	if bytes.Contains(document, []byte("<!DOCTYPE")) {
		return nil, errors.New("unexpected document type declaration")
	}
	var list saml.EntitiesDescriptor
	var entity saml.EntityDescriptor
	if err := unmarshalMetadata(document, &entity); err == nil {
		list.EntityDescriptors = []saml.EntityDescriptor{entity}
	} else if unmarshalMetadata(document, &list) != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.EntityDescriptors, func(e saml.EntityDescriptor) bool { return e.EntityID == issuer })
	if i < 0 {
		return nil, fmt.Errorf("no entity matches the configured issuer %q", issuer)
	}
	found := &saml.EntityDescriptor{EntityID: issuer, ValidUntil: list.EntityDescriptors[i].ValidUntil, IDPSSODescriptors: list.EntityDescriptors[i].IDPSSODescriptors}
	return found, checkMetadata(found)
}

// unmarshalMetadata is xml.Unmarshal for a result of textfile.Decode, whose declaration still names the old encoding.
func unmarshalMetadata(document []byte, into any) error {
	d := xml.NewDecoder(bytes.NewReader(document))
	declared := false
	d.CharsetReader = func(name string, text io.Reader) (io.Reader, error) {
		if declared { // each further decoder would double the text
			return nil, errors.New("there is a second XML declaration")
		}
		declared = true
		switch strings.ToLower(name) {
		case "utf8", "us-ascii", "utf-16", "utf-16le", "utf-16be", "utf-32":
			return text, nil
		case "iso-8859-1", "windows-1252":
			return charmap.Windows1252.NewDecoder().Reader(text), nil
		}
		return nil, errEncoding
	}
	return xml.NewTokenDecoder(withIndexes{d}).Decode(into)
}

// indexedElements must have a numeric index attribute, or the library refuses the whole document.
var indexedElements = []string{"ArtifactResolutionService", "AssertionConsumerService", "AttributeConsumingService"}

// withIndexes gives each of the indexedElements a valid index. Some providers leave it out, and the agent never reads it.
type withIndexes struct{ decoder *xml.Decoder }

// Token implements xml.TokenReader.
func (w withIndexes) Token() (xml.Token, error) {
	// The outer decoder resolves namespaces. Doing so twice could turn a qualified attribute into a plain one.
	token, err := w.decoder.RawToken()

	element, isStart := token.(xml.StartElement)
	if !isStart || !slices.Contains(indexedElements, element.Name.Local) {
		return token, err
	}

	index := xml.Attr{Name: xml.Name{Local: "index"}, Value: "0"}
	element.Attr = slices.DeleteFunc(element.Attr, func(a xml.Attr) bool { return a.Name == index.Name })
	element.Attr = append(element.Attr, index)
	return element, err
}

func checkMetadata(e *saml.EntityDescriptor) error {
	if len(e.IDPSSODescriptors) != 1 {
		return fmt.Errorf("the entity has %d identity provider descriptors, expected one", len(e.IDPSSODescriptors))
	}
	idp := &e.IDPSSODescriptors[0]
	if err := jose.CheckEndpoint(endpoint(idp.SingleSignOnServices).Location); err != nil {
		return fmt.Errorf("SingleSignOnService with the HTTP-Redirect or HTTP-POST binding: %w", err)
	}
	// An unusable endpoint with HTTP-POST counts as none, so that users can still sign in.
	if logout := endpoint(idp.SingleLogoutServices); logout.Binding == saml.HTTPRedirectBinding && logout.Location != "" {
		if err := checkEndpoint(logout); err != nil {
			return fmt.Errorf("SingleLogoutService: %w", err)
		}
	}
	if !slices.ContainsFunc(idp.KeyDescriptors, func(k saml.KeyDescriptor) bool {
		return k.Use != "encryption" && len(k.KeyInfo.X509Data.X509Certificates) > 0
	}) {
		return errors.New("there is no signing certificate")
	}
	return nil
}

// maxRedirects limits the redirects on the way to the metadata.
const maxRedirects = 5

// checkRedirect is http.Client.CheckRedirect for the metadata. Its keys decide who can sign in, so each step must be
// as safe as the configured URL.
func checkRedirect(next *http.Request, via []*http.Request) error {
	if len(via) > maxRedirects {
		return fmt.Errorf("more than %d redirects: set metadata to the final URL", maxRedirects)
	}
	if via[len(via)-1].URL.Scheme == "https" && next.URL.Scheme != "https" {
		return errors.New("redirected to a non-https URL: set metadata to another URL, or use metadata_file")
	}
	next.Header.Del("Referer") // the configured URL can have a secret
	if err := jose.CheckEndpoint(next.URL.String()); err != nil {
		return fmt.Errorf("redirect: %w", err)
	}
	return nil
}

// fetchMetadata reads the metadata at the configured URL.
func (s *state) fetchMetadata(ctx context.Context) (*saml.EntityDescriptor, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.cfg.MetadataURL, nil)
	if err != nil {
		return nil, err
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %w", s.cfg.MetadataURL, outage.Status(resp.StatusCode))
	}
	document, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, fmt.Errorf("read metadata: %w", err)
	}
	return parseMetadata(document, s.cfg.Issuer)
}

// metadata returns the agent's metadata for the provider.
func (s *state) metadata() ([]byte, error) {
	document, err := xml.MarshalIndent(s.sp.Metadata(), "", "  ")
	return append([]byte(xml.Header), document...), err
}
