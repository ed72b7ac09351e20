// SPDX-License-Identifier: Apache-2.0

package sshinclude

import (
	"crypto/fips140"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"path/filepath"
	"slices"
	"strings"
)

// KnownIn returns a file that has the key of a host with this name, or "". Name can be a pattern, which finds no hashed
// names.
func (o *Own) KnownIn(name string) string {
	files := []string{filepath.Join(o.dir, "known_hosts"), filepath.Join(systemDir(), "ssh_known_hosts")}
	for _, l := range o.lines {
		if strings.HasSuffix(l.keyword, "knownhostsfile") {
			files = append(files, o.find(o.dir, l.values)...)
		}
	}

	for _, file := range files {
		for line := range strings.Lines(readRegular(file)) {
			fields := strings.Fields(line)
			if len(fields) > 0 && isKnownAs(fields[0], name) {
				return file
			}
		}
	}
	return ""
}

// isKnownAs judges the first field of a line: a hash, or a list of HOST and [HOST]:PORT.
func isKnownAs(field, name string) bool {
	if hashed, found := strings.CutPrefix(field, "|1|"); found {
		salt, sum, _ := strings.Cut(hashed, "|")
		key, _ := base64.StdEncoding.DecodeString(salt) // a bad one gives another sum

		// This only reads OpenSSH's format, and protects nothing. A host that was missed would lose its name to a service.
		var own []byte
		fips140.WithoutEnforcement(func() {
			mac := hmac.New(sha1.New, key)
			mac.Write([]byte(name))
			own = mac.Sum(nil)
		})
		return base64.StdEncoding.EncodeToString(own) == sum
	}

	return slices.ContainsFunc(strings.Split(strings.ToLower(field), ","), func(host string) bool {
		host, _, _ = strings.Cut(strings.TrimPrefix(host, "["), "]")
		return Covers(name, host)
	})
}
