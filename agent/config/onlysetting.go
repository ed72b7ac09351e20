// SPDX-License-Identifier: Apache-2.0

package config

import (
	"reflect"
	"strconv"
	"strings"
)

// onlySetting returns a configuration for Hooks.WasInUse. It has the value of one key, such as services[3].upstream,
// and what identifies the list entries that contain the key.
func onlySetting(c *Config, key string) *Config {
	var part Config
	path := strings.FieldsFunc(key, func(r rune) bool { return strings.ContainsRune(".[]", r) })
	copySetting(reflect.ValueOf(&part).Elem(), reflect.ValueOf(c).Elem(), path)
	return &part
}

func copySetting(to, from reflect.Value, path []string) {
	isSectionList := from.Kind() == reflect.Slice && !isScalarType(from.Type().Elem())

	switch {
	case len(path) == 0 || from.IsZero():
		to.Set(from)

	case from.Kind() == reflect.Pointer:
		to.Set(reflect.New(from.Type().Elem()))
		copySetting(to.Elem(), from.Elem(), path)

	case from.Kind() == reflect.Struct:
		field := fieldsOf(from.Type())[path[0]]
		copySetting(to.Field(field), from.Field(field), path[1:])

	case isSectionList:
		index, _ := strconv.Atoi(path[0]) // the decoder wrote it
		copyEntry(to, from, index, path[1:])

	default: // a list or a map of plain values
		to.Set(from)
	}
}

// copyEntry is copySetting for one entry of a list of sections.
func copyEntry(to, from reflect.Value, index int, path []string) {
	entry := from.Index(index)
	if !entry.FieldByName("Name").IsValid() { // such entries are recorded by their position
		to.Set(from.Slice(0, index+1))
		return
	}

	to.Set(reflect.MakeSlice(from.Type(), 1, 1))
	for _, name := range []string{"Name", "Connectors"} { // see Service.Key
		if id := entry.FieldByName(name); id.IsValid() {
			to.Index(0).FieldByName(name).Set(id)
		}
	}
	copySetting(to.Index(0), entry, path)
}
