// SPDX-License-Identifier: Apache-2.0

package authz

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"cel.dev/cel-go/common/types"

	"github.com/curfew-proxy/curfew/agent/authz/opa"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// The variables of a request.
const (
	varMethod = "request.method"
	varPath   = "request.path"
)

var (
	errUndecided  = errors.New("the result depends on the request")
	errOverridden = errors.New("the method is ambiguous: the request specifies a second one")
)

// Request is an HTTP request, as far as policy sees it.
type Request struct {
	Method     string
	Path       string // as the client sent it, without the query
	Overridden bool   // a header or a parameter names another method
}

// variable returns the value of varMethod or varPath. Without a request it is unknown, and an ambiguous value is an
// error. CEL passes both on, unless the result does not depend on them.
func (r *Request) variable(name string) any {
	if r == nil {
		return types.NewUnknown(0, types.NewAttributeTrail(name))
	}
	read := r.path
	if name == varMethod {
		read = r.method
	}
	value, err := read()
	if err != nil {
		return types.WrapErr(err)
	}
	return types.String(value)
}

// forEngine returns the request for a policy engine. It refuses an ambiguous one, because nobody knows what the
// engine's answer depends on.
func (r *Request) forEngine() (*opa.Request, error) {
	method, methodErr := r.method()
	path, pathErr := r.path()
	if err := errors.Join(methodErr, pathErr); err != nil {
		return nil, session.Refuse(session.ReasonDenied, err)
	}
	return &opa.Request{Method: method, Path: path}, nil
}

// method returns the method in upper case, because some frameworks take "delete" for DELETE.
func (r *Request) method() (string, error) {
	if r.Overridden {
		return "", errOverridden
	}
	return strings.ToUpper(r.Method), nil
}

var (
	// structuralEscape matches an escape of a slash, or of a letter, a digit or one of "-._". Clients need not encode
	// those, and applications differ in whether they decode them before they choose a route.
	structuralEscape = lazy.Regexp(`(?i)%(2[d-f]|3[0-9]|[46][1-9a-f]|[57][0-9a]|5f)`)
	// secondEscape matches what an application would decode a second time.
	secondEscape = lazy.Regexp(`(?i)%u?[0-9a-f]{2}`)
)

// separators end a path or a segment for some servers. The last five become a slash or dots when they are normalized.
const separators = "\\;?#\uff0f\uff3c\uff0e\u2024\u2025"

// path returns the decoded path. It returns an error if servers differ in what the path means.
func (r *Request) path() (string, error) {
	path, err := url.PathUnescape(r.Path)
	escaped := len(path) != len(r.Path)
	var has string
	switch {
	case err != nil || !utf8.ValidString(path) || !strings.HasPrefix(path, "/"):
		has = "invalid encoding"
	case escaped && structuralEscape().MatchString(r.Path):
		has = "an encoded slash, dot, letter, or digit"
	case escaped && secondEscape().MatchString(path):
		has = "two layers of encoding"
	case strings.ContainsAny(path, separators) || strings.ContainsFunc(path, unicode.IsControl):
		has = "a backslash, a semicolon, or another separator"
	case strings.Contains(path, "//"):
		has = "two slashes in a row"
	case hasLooseSegment(path):
		has = "a segment that consists of dots, or one with a leading or trailing space"
	default:
		return path, nil
	}
	return "", fmt.Errorf("the path is ambiguous: it has %s", has)
}

// hasLooseSegment reports whether a path has a segment that servers resolve or trim.
func hasLooseSegment(path string) bool {
	for segment := range strings.SplitSeq(path, "/") {
		if segment != "" && (strings.Trim(segment, ". ") == "" || strings.TrimSpace(segment) != segment) {
			return true
		}
	}
	return false
}
