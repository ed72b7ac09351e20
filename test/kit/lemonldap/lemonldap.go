// SPDX-License-Identifier: Apache-2.0

//go:build unix

// Package lemonldap runs a real OpenID provider for tests: the portal of LemonLDAP::NG, from Debian, with its users in
// SQLite. It begins with the configuration that the package installs. It listens only on loopback.
package lemonldap

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const (
	portal    = "/usr/share/lemonldap-ng/portal"
	installed = "/var/lib/lemonldap-ng/conf/lmConf-1.json"
)

type object = map[string]any

// Client is the registration of a relying party. It gets the attributes email, name and groups.
type Client struct {
	ID, Secret, RedirectURL string
	Options                 object // more options, by their names without oidcRPMetaDataOptions
}

// Provider is a running portal.
type Provider struct {
	Issuer string
	dir    string
}

// Start runs a portal without users until the test ends.
func Start(t testing.TB, c Client) *Provider {
	t.Helper()
	peers.Need(t, "plackup", "python3")
	if _, err := os.Stat(installed); err != nil {
		kit.Unavailable(t, err)
	}
	port := peers.FreePort(t)
	address := fmt.Sprintf("127.0.0.1:%d", port)
	p := &Provider{Issuer: fmt.Sprintf("http://localhost:%d", port), dir: t.TempDir()}
	p.SQL(t, "create table users(login, password, id, name, mail, teams)")
	settings := fmt.Sprintf(`[all]
logLevel = notice
logger = Lemonldap::NG::Common::Logger::Std
userLogger = Lemonldap::NG::Common::Logger::Std
[configuration]
type = File
dirName = %s
[portal]
templateDir = %s/templates
staticPrefix = /static
languages = en
`, p.dir, portal)
	p.write(t, "settings.ini", []byte(settings))
	p.write(t, "lmConf-1.json", p.configuration(t, c))
	cmd := exec.Command("plackup", "-E", "deployment", "--listen", address, portal+"/htdocs/index.psgi")
	cmd.Env = append(os.Environ(), "LLNG_DEFAULTCONFFILE="+filepath.Join(p.dir, "settings.ini"))
	peers.Start(t, cmd).WaitDial(t, address)
	return p
}

// configuration returns the installed configuration with the test's users, directories, keys and client.
func (p *Provider) configuration(t testing.TB, c Client) []byte {
	t.Helper()
	var conf object
	data := kit.Must(os.ReadFile(installed))(t)
	kit.Check(t, json.Unmarshal(data, &conf))
	key := kit.Must(rsa.GenerateKey(rand.Reader, 2048))(t)
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	kit.Check(t, err)
	options := object{"ClientID": c.ID, "ClientSecret": c.Secret, "RedirectUris": c.RedirectURL,
		"IDTokenSignAlg": "RS256", "UserIDAttr": "id"}
	maps.Copy(options, c.Options)
	prefixed := object{}
	for name, value := range options {
		prefixed["oidcRPMetaDataOptions"+name] = value
	}
	for _, storage := range []string{"global", "persistent"} {
		dir := filepath.Join(p.dir, storage)
		kit.Check(t, os.MkdirAll(dir+"/lock", 0o700))
		maps.Copy(conf[storage+"StorageOptions"].(object), object{"Directory": dir, "LockDirectory": dir + "/lock"})
	}
	maps.Copy(conf, object{
		"portal": p.Issuer + "/", "domain": "localhost", "key": rand.Text(), "notification": 0,
		"localSessionStorage": "", "tokenUseGlobalStorage": 1, "applicationList": object{}, "locationRules": object{},
		"authentication": "DBI", "passwordDB": "Null", "registerDB": "Null", "portalDisplayRegister": 0,
		"dbiAuthChain": "dbi:SQLite:dbname=" + p.dir + "/users.db", "dbiAuthTable": "users",
		"dbiAuthLoginCol": "login", "dbiAuthPasswordCol": "password", "dbiAuthPasswordHash": "",
		"dbiExportedVars": object{"uid": "login", "id": "id", "cn": "name", "mail": "mail", "teams": "teams"},

		"issuerDBOpenIDConnectActivation": 1, "oidcServiceMetaDataIssuer": p.Issuer, "oidcServiceKeyIdSig": "1",
		"oidcServicePrivateKeySig":   armour("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key)),
		"oidcServicePublicKeySig":    armour("PUBLIC KEY", public),
		"oidcRPMetaDataOptions":      object{"client": prefixed},
		"oidcRPMetaDataExportedVars": object{"client": object{"email": "mail", "name": "cn", "groups": "teams"}},
	})
	data, err = json.Marshal(conf)
	kit.Check(t, err)
	return data
}

func armour(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func (p *Provider) write(t testing.TB, name string, data []byte) {
	t.Helper()
	kit.Check(t, os.WriteFile(filepath.Join(p.dir, name), data, 0o600))
}

// AddUser adds a user with an opaque subject and the password "any". Teams are separated by "; ".
func (p *Provider) AddUser(t testing.TB, login, teams string) {
	t.Helper()
	p.SQL(t, "insert into users values(?, 'any', ?, ?, ?, ?)", login, rand.Text(), "User "+login, login+"@example.com",
		teams)
}

// SQL runs a statement on the table users.
func (p *Provider) SQL(t testing.TB, statement string, values ...string) {
	t.Helper()
	const program = "import sqlite3, sys\nwith sqlite3.connect(sys.argv[1]) as db: db.execute(sys.argv[2], sys.argv[3:])"
	args := append([]string{"-c", program, filepath.Join(p.dir, "users.db"), statement}, values...)
	if out, err := exec.Command("python3", args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", statement, err, out)
	}
}
