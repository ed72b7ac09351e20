// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func loadConnectorText(t *testing.T, text string) (Connector, error) {
	path := filepath.Join(t.TempDir(), "connector.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return LoadConnector(path)
}

func TestConnectorFileWithAWrappedToken(t *testing.T) {
	const token = "curfew-connector-1.abc-def_ghi"
	for _, join := range []string{
		"join: " + token,
		"join: curfew-connector-1.abc\n-def\n_ghi",
		"join: curfew-connector-1.abc \r\n  -def_ghi\r",
		"join: curfew-connector-1.abc\n-def_ghi # only for the first start",
		"join: curfew-connector-1.abc\n\n-def_ghi",
		"join:\ncurfew-connector-1.abc-def\n_ghi",
		"join: curfew-\nconnector-1.abc-def_ghi",
	} {
		c, err := loadConnectorText(t, join+"\nname: Web17\nallow: [DB.Example.com:5432]\n")
		if err != nil || c.Join != token || c.Name != "web17" || len(c.Allow) != 1 {
			t.Errorf("%q: %+v, %v", join, c, err)
		}

		_, err = loadConnectorText(t, join+"\nallow: [db]\n")
		if want := fmt.Sprintf(":%d:9:", strings.Count(join, "\n")+2); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want a problem at %s", join, err, want)
		}
	}
}

func TestTheEndOfADocumentIsNoPartOfAToken(t *testing.T) {
	c, err := loadConnectorText(t, "join: curfew-connector-1.abc\n...\n")
	if err != nil || c.Join != "curfew-connector-1.abc" {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestConnectorFileNamesANoBreakSpace(t *testing.T) {
	token := "curfew-connector-1." + strings.Repeat("x", 300)
	for text, position := range map[string]string{
		"join:\u00a0" + token + "\nname: a\n":   ":1:6:",
		"name: a\njoin:\u00a0" + token + "\n":   ":2:6:",
		"allow:\n\u00a0\u00a0- db:5432\n":       ":2:1:",
		"allow:\n  -\u00a0db:5432\n":            ":2:4:",
		"allow: [db:5432,\u00a0127.0.0.1:22]\n": ":1:17:",
		"name: web17\u00a0\n":                   ":1:12:",
	} {
		_, err := loadConnectorText(t, text)
		if err == nil || !strings.Contains(err.Error(), "non-breaking space") || !strings.Contains(err.Error(), position) {
			t.Errorf("%.30q: %v, want a no-break space at %s", text, err, position)
		}
	}
}
