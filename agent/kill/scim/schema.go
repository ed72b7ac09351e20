// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"maps"
	"net/http"
)

// These handlers describe the service: RFC 7643, sections 5 to 7.

// Schemas of resources and messages: RFC 7643, section 8.7, and RFC 7644, section 8.2.
const (
	schemaCore  = "urn:ietf:params:scim:schemas:core:2.0:"
	schemaUser  = schemaCore + "User"
	schemaGroup = schemaCore + "Group"
	schemaList  = "urn:ietf:params:scim:api:messages:2.0:ListResponse"
	schemaError = "urn:ietf:params:scim:api:messages:2.0:Error"
)

// object is a JSON object in an answer.
type object = map[string]any

func (p *Provisioner) serviceProvider(*http.Request) (int, any, error) {
	no := object{"supported": false}
	return http.StatusOK, object{
		"schemas":        []string{schemaCore + "ServiceProviderConfig"},
		"patch":          object{"supported": true},
		"filter":         object{"supported": true, "maxResults": maxResults},
		"bulk":           object{"supported": false, "maxOperations": 0, "maxPayloadSize": 0},
		"changePassword": no, "sort": no, "etag": no,
		"authenticationSchemes": []any{
			object{"type": "oauthbearertoken", "name": "Bearer token", "description": "RFC 6750", "primary": true},
		},
	}, nil
}

func resourceTypes() []any {
	one := func(name string) any {
		return object{"schemas": []string{schemaCore + "ResourceType"}, "id": name, "name": name,
			"endpoint": "/" + name + "s", "schema": schemaCore + name}
	}
	return []any{one("User"), one("Group")}
}

func schemas() []any {
	attribute := func(name, kind string, more object) any {
		a := object{"name": name, "type": kind, "multiValued": false, "required": false, "mutability": "readWrite",
			"returned": "default", "uniqueness": "none", "caseExact": false}
		maps.Copy(a, more)
		return a
	}
	text := func(name string) any { return attribute(name, "string", nil) }
	one := func(name string, attributes ...any) any {
		return object{"schemas": []string{schemaCore + "Schema"}, "id": schemaCore + name, "name": name,
			"attributes": append(attributes, attribute("externalId", "string", object{"caseExact": true}))}
	}
	return []any{
		one("User", attribute("userName", "string", object{"required": true, "uniqueness": "server"}),
			attribute("active", "boolean", nil), text("displayName"),
			attribute("name", "complex", object{"subAttributes": []any{text("givenName"), text("familyName")}}),
			attribute("emails", "complex", object{"multiValued": true,
				"subAttributes": []any{text("value"), text("type"), attribute("primary", "boolean", nil)}})),
		one("Group", attribute("displayName", "string", object{"required": true}),
			attribute("members", "complex", object{"multiValued": true, "returned": "never",
				"subAttributes": []any{text("value")}})),
	}
}

func (p *Provisioner) resourceTypes(*http.Request) (int, any, error) {
	return http.StatusOK, listOf(resourceTypes(), 1, len(resourceTypes())), nil
}

func (p *Provisioner) schemas(*http.Request) (int, any, error) {
	return http.StatusOK, listOf(schemas(), 1, len(schemas())), nil
}

func (p *Provisioner) resourceType(r *http.Request) (int, any, error) {
	return byID(resourceTypes(), r)
}

func (p *Provisioner) schema(r *http.Request) (int, any, error) { return byID(schemas(), r) }

func byID(list []any, r *http.Request) (int, any, error) {
	for _, one := range list {
		if one.(object)["id"] == r.PathValue("id") {
			return http.StatusOK, one, nil
		}
	}
	return 0, nil, errNoResource
}
