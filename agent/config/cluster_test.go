// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

func TestClusterSecretIsChecked(t *testing.T) {
	long := strings.Repeat("x", minClusterSecret)
	good := "secret_file: " + write(t, "good", long+"\n", 0o600)
	const rest = "size: 2, seeds: ['a:1'], secret_file: "
	for keys, want := range map[string]string{
		"size: 3":                                 "has no effect without secret_file",
		good + ", size: 1, seeds: ['a:1']":        "size of at least 2",
		good + ", size: 2":                        "requires seeds",
		rest + write(t, "short", long[1:], 0o600): "at least 32",
		rest + write(t, "open", long, 0o644):      "chmod",
	} {
		_, err := load(t, "cluster: {listen: 0.0.0.0:7946, "+keys+"}\n"+minimal)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", keys, err, want)
		}
	}
}

func TestEnvironmentHasDefaultsOfANode(t *testing.T) {
	t.Setenv(nameEnv, "gateway-0")
	t.Setenv(addressEnv, "fd00::7")
	for text, want := range map[string]string{
		"cluster: {listen: '[::]:7946'}":                            "gateway-0 [fd00::7]:7946",
		"name: a\ncluster: {listen: '[::]:7946', advertise: 'b:1'}": "a b:1",
	} {
		c, err := parseText(text + "\nservices: [{name: db, upstream: 'db:1', allow: 'true'}]\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Name + " " + c.Cluster.Advertise; got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
