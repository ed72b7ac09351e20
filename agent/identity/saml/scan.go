// SPDX-License-Identifier: Apache-2.0

package saml

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Limits of XML documents. Each bounds work that is more than linear.
const (
	maxDocument   = 384 << 10 // bytes
	maxElements   = 10_000
	maxAttributes = 32 // of an element, with namespaces
	maxDepth      = 24
)

const protocolSpace = "urn:oasis:names:tc:SAML:2.0:protocol"

// outline is what scan finds in a message. None of it is verified.
type outline struct {
	destination  string
	inResponseTo string
	signed       bool   // the root has a signature
	encrypted    bool   // the assertion is
	status       string // the most specific status code; empty: success
}

// scan checks the shape of a protocol message before anything else reads it, and refuses more than the standard does. It accepts only
// documents in which all readers find the same elements:
//   - The root is the only message. An answer has one assertion, directly below the root. So no signed original can hide elsewhere (XML
//     signature wrapping), whatever a signature refers to.
//   - Signatures are only directly below the root and the assertion, and each ID is used once.
//   - There are no comments, which some readers take for the end of a text, and no document type, which could declare entities.
func scan(document []byte, want string) (o outline, err error) {
	ids, assertions := map[string]bool{}, 0
	err = walk(document, func(path []xml.Name, e xml.StartElement) error {
		name, depth := e.Name.Local, len(path)
		o.signed = o.signed || name == "Signature" && depth == 2
		o.encrypted = o.encrypted || name == "EncryptedAssertion"
		switch {
		case depth == 1:
			if e.Name != (xml.Name{Space: protocolSpace, Local: want}) {
				return fmt.Errorf("the root is %s, expected %s", name, want)
			}
			o.destination, o.inResponseTo = attribute(e, "Destination"), attribute(e, "InResponseTo")
		case name == "Assertion" || name == "EncryptedAssertion":
			if assertions++; depth != 2 || assertions > 1 || want != "Response" {
				return errors.New("an assertion is duplicated or in the wrong place")
			}
		case name == want:
			return fmt.Errorf("there is a %s within the %s", name, want)
		case name == "Signature" && depth != 2 && (depth != 3 || path[1].Local != "Assertion"):
			return errors.New("a signature is in the wrong place")
		case name == "StatusCode" && !strings.HasSuffix(attribute(e, "Value"), ":Success"):
			o.status = attribute(e, "Value")
		}
		for _, a := range e.Attr {
			if strings.EqualFold(a.Name.Local, "id") && a.Name.Space != "xmlns" {
				if ids[a.Value] {
					return errors.New("an ID is used twice")
				}
				ids[a.Value] = true
			}
		}
		return nil
	})
	return o, err
}

// attribute returns an attribute without a namespace, or "".
func attribute(e xml.StartElement, name string) string {
	i := slices.IndexFunc(e.Attr, func(a xml.Attr) bool { return a.Name == xml.Name{Local: name} })
	if i < 0 {
		return ""
	}
	return e.Attr[i].Value
}

// walk calls visit for each element with the names from the root to the element. It refuses documents that have comments, a document type or
// processing instructions, or that exceed a limit.
func walk(document []byte, visit func(path []xml.Name, e xml.StartElement) error) error {
	if len(document) > maxDocument {
		return fmt.Errorf("the document is larger than %d bytes", maxDocument)
	}
	var path []xml.Name
	elements := 0
	for d := xml.NewDecoder(bytes.NewReader(document)); ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) && elements > 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read XML: %w", err)
		}
		switch t := token.(type) {
		case xml.StartElement:
			if elements > 0 && len(path) == 0 {
				return errors.New("the document has a second root")
			}
			elements++
			path = append(path, t.Name)
			if elements > maxElements || len(t.Attr) > maxAttributes || len(path) > maxDepth {
				return errors.New("the document has too many elements, attributes, or levels")
			}
			if err := visit(path, t); err != nil {
				return err
			}
		case xml.EndElement:
			path = path[:len(path)-1]
		case xml.Comment:
			return errors.New("the document has a comment")
		case xml.Directive:
			return errors.New("the document has a document type declaration")
		case xml.ProcInst:
			if t.Target != "xml" || elements > 0 {
				return errors.New("the document has a processing instruction")
			}
		}
	}
}
