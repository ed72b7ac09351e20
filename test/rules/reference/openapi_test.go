// SPDX-License-Identifier: Apache-2.0

package reference

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/invopop/jsonschema"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/control/server"
	"github.com/curfew-proxy/curfew/test/kit"
)

type object = map[string]any

const introduction = "Curfew's HTTP API. The manual's page api.md explains authentication, verdicts and error codes.\n\n" +
	"Root can also reach every path below `/admin` on the control socket, without that prefix."

func TestReferenceInOpenAPIIsCurrent(t *testing.T) {
	s := &schemas{writer: newWriter(t), byName: jsonschema.Definitions{}}
	s.addStructs(t, reflect.TypeFor[api.Error]())

	roles := server.Roles()
	paths := map[string]object{}
	for _, op := range operations {
		method, path, _ := strings.Cut(op.pattern, " ")
		described := s.operation(op)

		if op.group == administration {
			role, exists := roles[op.pattern]
			if !exists {
				t.Errorf("the server has no route %q", op.pattern)
			}
			delete(roles, op.pattern)
			path = placeByRole(described, path, role)
		}

		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = described
	}
	if len(roles) > 0 {
		t.Errorf("add these routes to operations: %q", slices.Sorted(maps.Keys(roles)))
	}

	failure := object{"description": "An error. If it has a `verdict`, the request was carried out wherever possible, " +
		"and the body also has the fields of the normal response.", "content": s.content(api.Error{}, "")}
	document := struct {
		OpenAPI    string            `json:"openapi"`
		Info       object            `json:"info"`
		Servers    []object          `json:"servers"`
		Paths      map[string]object `json:"paths"`
		Components object            `json:"components"`
	}{
		OpenAPI: "3.1.0",
		Info: object{"title": "Curfew", "version": "1", "description": introduction,
			"license": object{"name": "Apache-2.0", "identifier": "Apache-2.0"}},
		Servers: []object{{"url": "https://{node}", "description": "The main port of any node.",
			"variables": object{"node": object{"default": "curfew.example.com:8443"}}}},
		Paths:      paths,
		Components: object{"responses": object{"Failure": failure}, "schemas": s.finish(), "securitySchemes": securitySchemes},
	}

	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	kit.Check(t, encoder.Encode(document))
	checkCurrent(t, "docs/reference/openapi.json", strings.ReplaceAll(text.String(), "#/$defs/", "#/components/schemas/"))
}

var securitySchemes = object{
	"bearer": object{"type": "http", "scheme": "bearer",
		"description": "The token of an entry under `machines` that has `token_file` or `bearer: true`."},
	"webhook": object{"type": "http", "scheme": "bearer", "description": "The token of an entry under `webhooks`."},
	"key": object{"type": "mutualTLS",
		"description": "A client certificate, which may be self-signed. The session belongs to its key."},
	"cookie": object{"type": "apiKey", "in": "cookie", "name": "__Host-curfew-session",
		"description": "The session of a browser."},
}

// security returns the requirement that a caller use one of some schemes.
func security(schemes string) []object {
	list := []object{}
	for name := range strings.FieldsSeq(schemes) {
		list = append(list, object{name: []string{}})
	}
	return list
}

// placeByRole says who may use a route of the administration API, and returns its full path.
func placeByRole(op object, path, role string) string {
	if role == "root" {
		op["tags"] = []string{"control socket"}
		op["servers"] = []object{{"url": "http://localhost", "description": "The Unix socket /run/curfew/control.sock, as root."}}
		return path
	}

	op["security"] = security("bearer key cookie")
	if role != "" {
		op["x-role"] = role
		op["description"] = strings.TrimSpace("Requires the role `" + role + "`. " + op["description"].(string))
	}
	return strings.TrimSuffix(api.PathAdmin, "/") + path
}

func (s *schemas) operation(op operation) object {
	responses := object{"default": object{"$ref": "#/components/responses/Failure"}}
	responses[strconv.Itoa(cmp.Or(op.status, http.StatusOK))] = object{"description": "Success.",
		"content": s.content(op.response, op.mediaType)}
	if op.pending != nil {
		responses["202"] = object{"description": "Not finished yet.", "content": s.content(op.pending, "")}
	}

	summary, details, _ := strings.Cut(op.text, ". ")
	described := object{"operationId": op.name, "tags": []string{op.group}, "summary": strings.TrimSuffix(summary, "."),
		"description": details, "security": security(op.security), "responses": responses}
	if op.request != nil {
		described["requestBody"] = object{"required": true, "content": s.content(op.request, "")}
	}
	if parameters := s.parameters(op); parameters != nil {
		described["parameters"] = parameters
	}
	return described
}

func (s *schemas) content(value any, mediaType string) object {
	return object{cmp.Or(mediaType, "application/json"): object{"schema": s.of(value)}}
}

func (s *schemas) parameters(op operation) (list []object) {
	if strings.HasSuffix(op.pattern, "{id}") {
		list = append(list, object{"name": "id", "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	if op.query == nil {
		return list
	}

	fields := s.reflect(op.query).Definitions[reflect.TypeOf(op.query).Name()].Properties
	for name, schema := range fields.FromOldest() {
		if slices.Contains(strings.Fields(op.without), name) {
			continue
		}

		parameter := object{"name": name, "in": "query", "schema": schema}
		if schema.Description != "" {
			parameter["description"] = schema.Description
			schema.Description = ""
		}
		if slices.Contains(strings.Fields(op.required), name) {
			parameter["required"] = true
		}
		list = append(list, parameter)
	}
	return list
}
