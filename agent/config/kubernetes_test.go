// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestKubernetesSettings(t *testing.T) {
	const service = "services:\n  - {name: kube, upstream: 'a:1', allow: 'true', %s}\n"
	const key = "protocol: http, upstream_tls: {ca: ca.pem}, kubernetes: "
	const usual = key + "{token_file: t}"

	for setting, want := range map[string]string{
		usual: "",
		usual + ", host: kube.test, pass_groups: [ops]": "",

		key + "{}":                    "token_file",
		key + "null":                  "kubernetes",
		"kubernetes: {token_file: t}": "this key only applies to web applications",
		"protocol: http, kubernetes: {token_file: t}":  "the token requires TLS",
		usual + ", listen: ['127.0.0.1:9']":            "only reach Kubernetes through a local port",
		usual + ", headers: {Impersonate-Group: keep}": "only identifies the user through impersonation",
	} {
		_, err := parseText(fmt.Sprintf(service, setting))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", setting, err, want)
		}
	}
}
