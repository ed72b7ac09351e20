// SPDX-License-Identifier: Apache-2.0

package configaudit

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/internal/util/lazy"
)

// partSize is the length at which a value is divided, in bytes. Cutting it would hide a change at its end.
const partSize = 1000

// hidden stands for what can be a secret.
const hidden = "(hidden)"

// snapshot has the settings that are not zero, by api.ConfigChange.Key.
type snapshot map[string]setting

type setting struct {
	Service string `json:"service,omitempty"`
	Value   string `json:"value"`
	// Digest is set if Value hides something. It stays in the state directory, because it lets people test guesses.
	Digest string `json:"digest,omitempty"`
}

func snapshotOf(c *config.Config) snapshot {
	s := snapshot{}
	s.add("", "", reflect.ValueOf(*c))
	return s
}

// add adds a value, or all that are below it.
func (s snapshot) add(key, service string, v reflect.Value) {
	switch {
	case v.IsZero(), v.Kind() == reflect.Slice && v.Len() == 0:

	case v.Kind() == reflect.Pointer:
		before := len(s)
		s.add(key, service, v.Elem())
		if len(s) == before { // reauthenticate: [] does not mean the same as no such key
			s[key] = setting{Service: service, Value: "(empty)"}
		}

	case v.Kind() == reflect.Map:
		for name, value := range v.Seq2() {
			s.addValue(fmt.Sprintf("%s[%v]", key, name), service, value)
		}

	case isSection(v.Type()):
		for field, value := range v.Fields() {
			if name := field.Tag.Get("yaml"); name != "" {
				s.add(strings.TrimPrefix(key+"."+name, "."), service, value)
			}
		}

	case v.Kind() == reflect.Slice && isSection(v.Type().Elem()):
		for i := range v.Len() {
			s.addEntry(key, service, i, v.Index(i))
		}

	default:
		s.addValue(key, service, v)
	}
}

// isSection tells the structs of the configuration from values such as addresses.
func isSection(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && !t.Implements(reflect.TypeFor[fmt.Stringer]())
}

// addEntry adds an entry of a list. It goes by its name if it has one, so that a new entry changes no other.
func (s snapshot) addEntry(list, service string, index int, entry reflect.Value) {
	id := strconv.Itoa(index)
	if admin, isAdmin := entry.Interface().(config.Admin); isAdmin { // neither of its keys says much without the other
		s.addValue(list+"["+id+"]", service, reflect.ValueOf(strings.Join(admin.Roles, ", ")+" for "+admin.Allow))
		return
	}

	if own, isService := entry.Interface().(config.Service); isService {
		id = own.Key()
		service = own.Name
	} else if name := entry.FieldByName("Name"); name.IsValid() {
		id = name.String()
	}

	s.add(list+"["+id+"]", service, entry)
}

// addValue adds a scalar, or a list of scalars.
func (s snapshot) addValue(key, service string, v reflect.Value) {
	text := format(v, func(scalar string) string { return withoutSecrets(key, scalar) })
	digest := ""
	if whole := format(v, strings.Clone); whole != text {
		digest = fmt.Sprintf("%x", sha256.Sum256([]byte(whole)))
	}

	if len(text) <= partSize {
		s[key] = setting{service, text, digest}
		return
	}

	for part := 1; text != ""; part++ {
		end := min(partSize, len(text))
		for end < len(text) && !utf8.RuneStart(text[end]) {
			end++
		}

		s[fmt.Sprintf("%s (part %d)", key, part)] = setting{service, text[:end], digest}
		text = text[end:]
	}
}

// format returns a value as text. It passes each scalar through filter.
func format(v reflect.Value, filter func(string) string) string {
	if v.Kind() != reflect.Slice {
		return filter(fmt.Sprint(v))
	}

	var items []string
	for _, item := range v.Seq2() {
		items = append(items, strconv.Quote(format(item, filter)))
	}
	return "[" + strings.Join(items, ", ") + "]"
}

var (
	// urlParts matches the scheme, the login, the host, the path and the rest of a URL.
	urlParts = lazy.Regexp(`(?s)^(\w+://)([^/?#]*@)?([^/?#]*)([^?#]*)(.*)$`)
	// publicPath matches the keys in whose URLs the path names an identity or a policy. Other paths can hold a token.
	publicPath = lazy.Regexp(`(issuers?|audiences?|subjects|acr|amr|opa\.url)$|\.attributes\.|_claim$`)
)

// withoutSecrets hides the parts of a value that can be secret.
func withoutSecrets(key, value string) string {
	if strings.Contains(key, ".parameters[") { // whatever a provider wants
		return hidden
	}

	parts := urlParts().FindStringSubmatch(value)
	if parts == nil {
		return value
	}
	scheme, login, host, path, rest := parts[1], parts[2], parts[3], parts[4], parts[5]

	if login != "" {
		login = hidden + "@"
	}
	if host != "" && len(path) > 1 && !publicPath().MatchString(key) {
		path = "/" + hidden
	}
	if rest != "" {
		rest = "?" + hidden
	}
	return scheme + login + host + path + rest
}
