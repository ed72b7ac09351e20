// SPDX-License-Identifier: Apache-2.0

package reference

import (
	"encoding"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/invopop/jsonschema"

	"github.com/curfew-proxy/curfew/agent/api"
)

// schemas collects the schemas that the operations refer to.
type schemas struct {
	*writer
	byName jsonschema.Definitions
}

// of returns the schema of a value's type.
func (s *schemas) of(value any) *jsonschema.Schema {
	schema := s.reflect(value)
	maps.Copy(s.byName, schema.Definitions)
	schema.Definitions = nil
	return schema
}

func (s *schemas) reflect(value any) *jsonschema.Schema {
	// Responses may gain fields, so their schemas allow more.
	r := jsonschema.Reflector{Anonymous: true, AllowAdditionalProperties: true, RequiredFromJSONSchemaTags: true,
		Mapper: scalar, LookupComment: s.describe}
	schema := r.Reflect(value)
	schema.Version = ""
	return schema
}

// finish says which fields are required or can be null.
func (s *schemas) finish() jsonschema.Definitions {
	for name, schema := range s.byName {
		request := slices.IndexFunc(operations, func(op operation) bool { return reflect.TypeOf(op.request) == s.structs[name] })
		if request >= 0 {
			schema.Required = strings.Fields(operations[request].required)
			schema.AdditionalProperties = jsonschema.FalseSchema
			continue
		}

		for _, field := range reflect.VisibleFields(s.structs[name]) {
			isAlwaysSent := jsonName(field) != "" && !strings.Contains(field.Tag.Get("json"), ",omit")
			if !isAlwaysSent {
				continue
			}

			schema.Required = append(schema.Required, jsonName(field))
			if property := schema.Properties.Value(jsonName(field)); property.Type == "array" || property.Type == "object" {
				property.Extras = map[string]any{"type": []string{property.Type, "null"}}
				property.Type = ""
			}
		}
	}
	return s.byName
}

// scalar returns the schema of a type that isn't encoded as its Go kind suggests, or nil.
func scalar(t reflect.Type) *jsonschema.Schema {
	switch {
	case t == reflect.TypeFor[api.Seconds]():
		return &jsonschema.Schema{Type: "number", Format: "double"}
	case t == reflect.TypeFor[time.Time]():
		return &jsonschema.Schema{Type: "string", Format: "date-time"}
	case t == reflect.TypeFor[json.RawMessage]():
		return &jsonschema.Schema{Type: "object"}
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return &jsonschema.Schema{Type: "string"}
	case t.Kind() == reflect.Int64:
		return &jsonschema.Schema{Type: "integer", Format: "int64"}
	case t.Kind() == reflect.Uint64:
		return &jsonschema.Schema{Type: "integer", Format: "uint64"}
	}
	return nil
}
