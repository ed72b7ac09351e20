// SPDX-License-Identifier: Apache-2.0

//go:build linux

package programs

import (
	"errors"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/curfew-proxy/curfew/test/kit"
)

const openAPIFile = "docs/reference/openapi.json"

type object = map[string]any

// spec is the OpenAPI file. Its lock is held while a response is checked.
var spec struct {
	sync.Mutex
	paths    object
	routes   *http.ServeMux // finds the operation of a request
	compiler *jsonschema.Compiler
	seen     map[string]bool // by test, pattern and "success" or "error"
}

func loadSpecLocked(t testing.TB) {
	if spec.paths != nil {
		return
	}

	text := kit.ReadFile(t, kit.Source(t, openAPIFile))
	published, strict := parseJSON(t, text).(object), parseJSON(t, text).(object)

	// The file lets responses gain fields. Today's responses must have none that it doesn't describe.
	for _, schema := range strict["components"].(object)["schemas"].(object) {
		schema.(object)["additionalProperties"] = false
	}
	spec.compiler = jsonschema.NewCompiler()
	spec.compiler.AssertFormat()
	kit.Check(t, errors.Join(spec.compiler.AddResource("published", published), spec.compiler.AddResource("strict", strict)))

	spec.paths = published["paths"].(object)
	spec.seen = map[string]bool{}
	spec.routes = http.NewServeMux()
	for _, pattern := range patternsLocked() {
		spec.routes.Handle(pattern, http.NotFoundHandler())
	}
}

func patternsLocked() (list []string) {
	for path, methods := range spec.paths {
		for method := range methods.(object) {
			list = append(list, strings.ToUpper(method)+" "+path)
		}
	}
	slices.Sort(list)
	return list
}

func parseJSON(t testing.TB, text string) any {
	t.Helper()
	value, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return value
}

// checkResponse checks a response against the OpenAPI file. If it's a success, it checks the request too.
func checkResponse(t testing.TB, resp *http.Response, requestBody, body string) {
	t.Helper()
	spec.Lock()
	defer spec.Unlock()
	loadSpecLocked(t)

	_, pattern := spec.routes.Handler(resp.Request)
	method, path, _ := strings.Cut(pattern, " ")
	at := "#/paths/" + strings.ReplaceAll(path, "/", "~1") + "/" + strings.ToLower(method)
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	content := "/content/" + strings.ReplaceAll(mediaType, "/", "~1") + "/schema"

	validate := func(schemaURL string, value any) {
		t.Helper()
		schema, err := spec.compiler.Compile(schemaURL)
		if err == nil {
			err = schema.Validate(value)
		}
		if err != nil {
			t.Errorf("%s %s, status %d: %v\n%s", resp.Request.Method, resp.Request.URL, resp.StatusCode, err, body)
		}
	}

	if resp.StatusCode >= http.StatusBadRequest {
		spec.seen[t.Name()+pattern+"error"] = true
		failure := parseJSON(t, body).(object)
		if failure["verdict"] == nil {
			validate("strict#/components/responses/Failure"+content, failure)
			return
		}
		validate("published#/components/responses/Failure"+content, failure)
		validate("published"+at+"/responses/200"+content, failure)
		return
	}

	spec.seen[t.Name()+pattern+"success"] = true
	success := "strict" + at + "/responses/" + strconv.Itoa(resp.StatusCode) + content
	if mediaType == "text/plain" {
		validate(success, body)
		return
	}
	for line := range strings.Lines(body) { // only a stream has several
		validate(success, parseJSON(t, line))
	}

	operation := spec.paths[path].(object)[strings.ToLower(method)].(object)
	if operation["requestBody"] != nil {
		validate("strict"+at+"/requestBody/content/application~1json/schema", parseJSON(t, requestBody))
	}
	parameters, _ := operation["parameters"].([]any)
	for name := range resp.Request.URL.Query() {
		if !slices.ContainsFunc(parameters, func(p any) bool { return p.(object)["name"] == name }) {
			t.Errorf("the file lacks the parameter %s of %s", name, pattern)
		}
	}
}

// unseen returns the operations for which a test has had no response with an outcome: "success" or "error".
func unseen(t testing.TB, outcome string) []string {
	spec.Lock()
	defer spec.Unlock()
	loadSpecLocked(t)
	return slices.DeleteFunc(patternsLocked(), func(pattern string) bool { return spec.seen[t.Name()+pattern+outcome] })
}

// isOnSocket reports whether only the control socket serves an operation.
func isOnSocket(pattern string) bool {
	spec.Lock()
	defer spec.Unlock()
	method, path, _ := strings.Cut(pattern, " ")
	return spec.paths[path].(object)[strings.ToLower(method)].(object)["servers"] != nil
}
