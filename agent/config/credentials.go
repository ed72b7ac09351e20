// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
)

// credentialsVariable names the directory where systemd puts the files of LoadCredential=.
const credentialsVariable = "CREDENTIALS_DIRECTORY"

// ServiceCredentials is that directory of the packaged service while it runs: see Hooks.Credentials.
const ServiceCredentials = "/run/credentials/curfew.service"

// credentialName returns the rest of a file name that begins with the variable. A directory in dir that is really
// called like the variable comes first.
func credentialName(dir, path string) (name string, ok bool) {
	first, name, _ := strings.Cut(path, "/")
	if first != "${"+credentialsVariable+"}" && first != "$"+credentialsVariable {
		return "", false
	}
	_, err := os.Stat(filepath.Join(dir, first))
	return name, err != nil
}

// credential returns the path of a credential of systemd.
func (d *document) credential(key, name string, hooks Hooks) string {
	dir := os.Getenv(credentialsVariable)
	path := filepath.Join(cmp.Or(dir, hooks.Credentials, "${"+credentialsVariable+"}"), name)
	switch {
	case dir != "" || hooks.SkipFiles:
	case hooks.Credentials == "":
		d.wrong(key, "$"+credentialsVariable+" is not set",
			"add LoadCredential="+name+":FILE to the service with: systemctl edit curfew")
	default:
		if _, err := os.Stat(path); err != nil {
			d.unchecked[key] = true
			d.warnOf(key, "not checked: $"+credentialsVariable+" is not set, and "+path+" cannot be read",
				"set the variable to a directory that contains this file")
		}
	}
	return path
}

// missingFileHint returns the hint for a file that cannot be opened.
func missingFileHint(path string) string {
	switch dir := os.Getenv(credentialsVariable); {
	case dir != "" && within(dir, path):
		return "add a LoadCredential= line for it to the service, then restart"
	case strings.ContainsAny(path, "$~"):
		return "only ${" + credentialsVariable + "} at the start of a path is expanded; other variables and ~ are not"
	}
	return "relative paths are resolved from the configuration file's directory"
}
