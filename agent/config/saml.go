// SPDX-License-Identifier: Apache-2.0

package config

import (
	"crypto/rsa"
	"fmt"
)

// Values of Provider.Type.
const (
	ProviderOpenID = "openid"
	ProviderSAML   = "saml"
)

// SAMLAttributes has the names of the attributes that describe the user. Without a name, the usual ones of well-known providers apply.
type SAMLAttributes struct {
	Subject string `yaml:"subject"` // identifies the user. Default: the NameID
	Name    string `yaml:"name"`
	Email   string `yaml:"email"`
	Groups  string `yaml:"groups"`
	AMR     string `yaml:"amr"`
}

// Keys that only providers of one type have.
var (
	openIDKeys = []string{"client_id", "client_secret_file", "scopes", "groups_claim", "trusted_audiences", "algorithms", "front_channel_logout",
		"post_logout_redirect", "device", "revalidate", "profile", "discovery_url", "client_auth", "client_key_file",
		"client_key_id", "parameters", "user_name_claim", "post_logout_parameter", "require_refresh_token"}
	samlKeys = []string{"metadata", "metadata_file", "certificate", "key", "attributes", "signed_assertions"}
)

// checkProviderType checks the keys that depend on the type of a provider.
func (d *document) checkProviderType(key string, p *Provider) {
	foreign, hint := samlKeys, "delete the line, or set type: saml"
	if p.Type == ProviderSAML {
		foreign, hint = openIDKeys, "delete the line: SAML has no equivalent"
	}
	for _, name := range foreign {
		if d.keys[join(key, name)] != nil {
			d.wrongKey(join(key, name), fmt.Sprintf("this key doesn't apply to providers of type %s", p.Type), hint)
		}
	}
	if p.Type != ProviderSAML {
		d.checkIssuer(key+".issuer", p.Issuer)
		d.checkAlgorithms(key, p.Algorithms)
		d.checkPresent(key+".client_id", p.ClientID == "")
		d.checkOpenID(key, p)
		return
	}
	if (p.Metadata == "") == (p.MetadataFile == "") {
		d.wrongKey(key, "a SAML provider requires either metadata or "+
			"metadata_file", "for example: metadata: https://login.example.com/metadata.xml")
	}
	d.checkSource(key+".metadata", p.Metadata, "a valid metadata URL", "the provider lists it as the federation "+
		"metadata or metadata URL")
	d.checkPresent(key+".certificate", p.Certificate == "")
	d.checkPresent(key+".key", p.Key == "")
}

// checkSAMLFiles reports the files of a provider with which an agent wouldn't start.
func (d *document) checkSAMLFiles(key string, p *Provider, hooks Hooks) {
	if pair, ok := d.checkPair(key, p.Certificate, p.Key); ok {
		loaded, _ := pair.Load() // checkPair has loaded it
		if _, isRSA := loaded.PrivateKey.(*rsa.PrivateKey); !isRSA {
			d.wrong(key+".key", p.Key+" is not an RSA key", "providers can only encrypt to RSA keys; "+
				"create an RSA key and certificate")
		}
	}

	metadata := d.readFile(key+".metadata_file", p.MetadataFile, false)
	if metadata == nil || hooks.CheckMetadata == nil {
		return
	}
	if err := hooks.CheckMetadata(metadata, p.Issuer); err != nil {
		d.wrong(key+".metadata_file", fmt.Sprintf("%s: %v", p.MetadataFile, err),
			"it must contain the provider's SAML metadata XML, with an entityID that matches issuer")
	}
}
