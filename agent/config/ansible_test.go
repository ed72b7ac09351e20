// SPDX-License-Identifier: Apache-2.0

package config

import (
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/goccy/go-yaml"
)

// The role refuses numbers and Booleans under all keys that it doesn't list.
func TestAnsibleRoleKnowsTheKeysThatTakeNoText(t *testing.T) {
	var role struct {
		Numbers  []string `yaml:"curfew_number_keys"`
		Booleans []string `yaml:"curfew_boolean_keys"`
	}
	text, err := os.ReadFile("../../packaging/ansible/roles/curfew/vars/main.yml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, &role); err != nil {
		t.Fatal(err)
	}

	listed := map[reflect.Kind][]string{reflect.Int: role.Numbers, reflect.Bool: role.Booleans}
	var check func(key string, of reflect.Type)
	check = func(key string, of reflect.Type) {
		switch kind := of.Kind(); {
		case kind == reflect.Pointer || kind == reflect.Slice:
			check(key, of.Elem())
		case kind == reflect.Struct:
			for field := range of.Fields() {
				if name := field.Tag.Get("yaml"); name != "" {
					check(name, field.Type)
				}
			}
		case listed[kind] != nil && !slices.Contains(listed[kind], key):
			t.Errorf("vars/main.yml of the role lacks the %s key %s", kind, key)
		}
	}
	check("", reflect.TypeFor[Config]())
}
