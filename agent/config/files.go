// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"github.com/curfew-proxy/curfew/agent/host/servercert"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
	"github.com/curfew-proxy/curfew/internal/util/textfile"
)

// hasModes is false on systems without permission bits.
const hasModes = runtime.GOOS != "windows"

// tooOpen are the permissions that a file with a secret must not have: any for other users, and writing for the group.
const tooOpen = 0o027

// Files returns the names of the files that c names and the proxy process needs, sorted. It leaves out authorities.
func (c *Config) Files() (list []string) {
	c.eachFile(func(_, content string, path reflect.Value) {
		if content != contentAuthority {
			list = append(list, path.String())
		}
	})
	slices.Sort(list)
	return list
}

// eachFile calls visit for each file that c names, with its key and the value of its tag file.
func (c *Config) eachFile(visit func(key, content string, path reflect.Value)) {
	eachField("", reflect.ValueOf(c).Elem(), func(key string, tag reflect.StructTag, v reflect.Value) {
		if content := tag.Get("file"); content != "" && v.String() != "" {
			visit(key, content, v)
		}
	})
}

// resolve makes relative names of files absolute. They are relative to dir.
func (d *document) resolve(c *Config, dir string, hooks Hooks) {
	c.eachFile(func(key, _ string, path reflect.Value) {
		if name, ok := credentialName(dir, path.String()); ok {
			path.SetString(d.credential(key, name, hooks))
		} else if !filepath.IsAbs(path.String()) {
			path.SetString(filepath.Join(dir, path.String()))
		}
	})
}

// checkFiles reports files that cannot be used, and secrets that others can read.
func (d *document) checkFiles(c *Config, hooks Hooks) {
	good := map[[2]string]bool{} // thousands of services may name one large file of authorities
	c.eachFile(func(key, content string, path reflect.Value) {
		if file := [2]string{content, path.String()}; !good[file] {
			d.checkFile(key, content, path.String())
			good[file] = !d.bad[key]
		}
	})
	d.checkSecretsDiffer(c)
	d.checkCertificateFiles(c)
	d.checkAuthorities(c, hooks)
	for i, p := range c.Providers {
		d.checkSAMLFiles(fmt.Sprintf("providers[%d]", i), &p, hooks)
	}
	for i, s := range c.Services {
		if u := s.UpstreamTLS; u != nil {
			d.checkPair(fmt.Sprintf("services[%d].upstream_tls", i), u.Certificate, u.Key)
		}
	}
}

// checkFile checks a file by the tag file of its key.
func (d *document) checkFile(key, content, path string) {
	if content == "pair" || content == "metadata" { // see checkPair and checkSAMLFiles
		return
	}
	if content == "password" {
		d.warnOfPasswordFile(key, path)
		return
	}
	b := d.readFile(key, path, content != "ca" && content != "keys")
	if b == nil {
		return
	}
	switch content {
	case "ca":
		if !x509.NewCertPool().AppendCertsFromPEM(b) {
			d.wrong(key, path+" contains no certificates", formatHint(b, "it must contain at least one, in PEM format"))
		} else if bytes.Contains(b, []byte{0}) {
			d.warnOf(key, "part of "+path+
				" is binary or UTF-16, and any certificates in that part are ignored", encodingHint)
		}
	case "keys":
		const hint = "it must contain the issuer's keys as a JWK Set (RFC 7517)"
		if !json.Valid(b) {
			d.wrong(key, path+" is not JSON", hint)
		} else if _, err := jose.NewFixedKeySet(b); err != nil {
			d.wrong(key, fmt.Sprintf("the keys in %s %v", path, err), hint)
		}
	case "secret":
		if len(bytes.TrimSpace(b)) == 0 {
			d.wrong(key, path+" is empty", "it must contain the client secret")
		} else if bytes.Contains(b, []byte{0}) {
			d.warnOf(key, path+" is binary or malformed UTF-16, so it's used byte for byte", "if it is text, "+encodingHint)
		}
	case "client-key":
		if _, err := jose.NewAssertionSigner(b, ""); err != nil {
			d.wrong(key, fmt.Sprintf("%s: %v", path, err),
				formatHint(b, "it must contain a PEM private key, optionally with its certificate"))
		}
	case "cluster-secret":
		d.checkClusterSecret(key, path, b)
	case "tokens":
		d.checkTokens(key, path, bytes.Fields(b), minBearerToken)
	case "token":
		tokens := bytes.Fields(b)
		if d.checkTokens(key, path, tokens, 1); len(tokens) > 1 {
			d.wrong(key, path+" contains more than one token", "keep only one")
		}
	}
}

// formatHint says how to convert a file of certificates or keys. It returns the usual hint if that wouldn't help.
func formatHint(file []byte, usual string) string {
	if cause := servercert.CheckFormat(file); cause != nil {
		return "the file " + cause.Error()
	}
	return usual
}

// checkPair returns the contents of both files, if they work together.
func (d *document) checkPair(key, certificate, private string) (_ servercert.Pair, ok bool) {
	cert := d.readFile(key+".certificate", certificate, false)
	priv := d.readFile(key+".key", private, true)
	if cert == nil || priv == nil {
		return servercert.Pair{}, false
	}

	pair := servercert.Pair{Certificate: cert, Key: priv}
	if _, err := pair.Load(); err != nil {
		d.wrong(key+".certificate", fmt.Sprintf("%s and %s don't form a valid pair", certificate, private), err.Error())
		return servercert.Pair{}, false
	}
	return pair, true
}

// readFile returns the decoded contents of a file. It returns nil if path is empty, or after it has reported a problem.
func (d *document) readFile(key, path string, secret bool) []byte {
	if path == "" || d.unchecked[key] || d.full() {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		d.wrong(key, fmt.Sprintf("%s: %v", path, reason(err)), missingFileHint(path))
		return nil
	}
	defer f.Close()
	fi, err := f.Stat()
	switch {
	case err != nil:
		d.wrong(key, fmt.Sprintf("%s: %v", path, reason(err)), "")
		return nil
	case !fi.Mode().IsRegular():
		d.wrong(key, path+" is not a regular file", "")
		return nil
	case secret && hasModes && fi.Mode().Perm()&tooOpen != 0:
		d.wrong(key, fmt.Sprintf("%s contains a secret, "+
			"but its mode is %04o", path, fi.Mode().Perm()), "run chmod 0600 "+path)
		return nil
	}
	b, err := io.ReadAll(io.LimitReader(f, maxEncoded))
	if err != nil {
		d.wrong(key, fmt.Sprintf("%s: %v", path, reason(err)), "")
		return nil
	}

	if strings.HasSuffix(key, ".metadata_file") { // XML, which can have any character
		return textfile.Decode(b)
	}
	if b, err = textfile.DecodeKey(b); err != nil {
		d.wrong(key, fmt.Sprintf("%s %v", path, err), "")
	}
	return b
}
