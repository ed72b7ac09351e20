// SPDX-License-Identifier: Apache-2.0

package servicename

import (
	"fmt"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{
		"Mongo1.Internal:027017": "mongo1.internal:27017",
		"kafka_1:9092":           "kafka_1:9092",
		"10.0.0.21:6379":         "10.0.0.21:6379",
		"localhost.example:1":    "localhost.example:1",
	} {
		if got, err := ParseKnownAs(text); err != nil || got.String() != want {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}

	for reason, texts := range map[string][]string{
		"expected a single host and port": {"", "db", "a:1,b:2", "mongodb://db:1", "fd00::1:1"},
		"the port":                        {"db:", "db:0", "db:65536", "db:1-9", "db:*", "db:+1", "db:1\n", "db:http"},
		"wildcards":                       {"*.internal:1", "10.0.0.0/24:1"},
		"only contain letters": {":1", "a b:1", "a\nb:1", "a\n:1", "a\tb:1", "a#b:1", "db.:1", "a..b:1", "-a:1", "bücher:1",
			"\u212Aafka:1", "{connector}.internal:1", strings.Repeat("a", 64) + ":1", strings.Repeat("a.", 127) + "a:1"},
		"complete IPv4": {"127.1:1", "2130706433:1", "0x7F000001:1", "010.0.0.1:1", "10.0.0.256:1"},
		"own computer": {"localhost:1", "LocalHost:1", "db.localhost:1", "localhost.localdomain:1", "ip6-localhost:1",
			"127.0.0.1:1", "127.64.0.1:1", "0.0.0.0:1", "[::1]:1"},
		"IPv6":     {"[fd00::1]:1", "[::ffff:10.0.0.1]:1"},
		"reserved": {"169.254.1.1:80", "224.0.0.1:1", "255.255.255.255:1", "0.1.2.3:1", "240.0.0.1:1"},
	} {
		for _, text := range texts {
			if _, err := ParseKnownAs(text); !strings.Contains(fmt.Sprint(err), reason) {
				t.Errorf("%q: got %v, want %q", text, err, reason)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("[DB.internal]:01")
	f.Add("10.0.0.1:1")
	f.Fuzz(func(t *testing.T, text string) {
		address, err := ParseKnownAs(text)
		if err != nil {
			return
		}

		again, err := ParseKnownAs(address.String())
		if again != address || err != nil || strings.Trim(address.Host, "abcdefghijklmnopqrstuvwxyz0123456789._-") != "" {
			t.Errorf("%q gives %q, and then %q, %v", text, address, again, err)
		}
	})
}
