// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// The two logins that the load "accounts" compares. The names begin their rows.
const (
	certificateName = "certificate account: "
	scramName       = "SCRAM: "
	loginRatioName  = "time of a transaction, certificate/SCRAM"
)

var accountMetrics = []metric{
	{name: certificateName + pgbenchRateName, more: true}, {name: scramName + pgbenchRateName, more: true},
	{name: certificateName + pgbenchCPUName}, {name: scramName + pgbenchCPUName},
	{name: loginRatioName, most: 1},
}

// loginsSQL adds the user with a password, and lets both users read. The data directory may have it from another round.
const loginsSQL = `
DROP ROLE IF EXISTS scram;
CREATE USER scram PASSWORD 'bench';
GRANT pg_read_all_data TO scram, reader;
`

// otherLogins follow the lines of "curfew authority show" in pg_hba.conf.
const otherLogins = `
hostssl all scram 127.0.0.1/32 scram-sha-256
hostnossl all postgres 127.0.0.1/32 trust
`

func upstreamTLS(s setup) string { return fmt.Sprintf("upstream_tls: {ca: %q}", s.pki.caFile) }

func authorityFile(s setup) string { return filepath.Join(s.dir, "db.authority") }

// accountService returns an element of the configuration's services.
func accountService(s setup) string {
	return fmt.Sprintf("  - {name: account, protocol: postgres, listen: [%q], upstream: %q, allow: 'true', %s,\n"+
		"     authority_file: %q, accounts: [{name: reader, allow: 'true'}]}\n",
		s.accountAddr, s.upstream, upstreamTLS(s), authorityFile(s))
}

// startPostgresWithAccount starts a server that has a user with a certificate, and one with a password.
func startPostgresWithAccount(ctx context.Context, s *setup) (stop func(), err error) {
	p, err := findPostgres(s.runDir)
	if err != nil {
		return nil, err
	}
	if s.accountAddr, err = freeAddr(); err != nil {
		return nil, err
	}
	public := filepath.Join(s.dir, "curfew.crt")
	conf, hba := filepath.Join(s.dir, "pg.conf"), filepath.Join(s.dir, "hba.conf")
	parts, err := createAuthority(ctx, *s, public)
	if err != nil {
		return nil, err
	}
	err = errors.Join(os.WriteFile(public, []byte(parts["authority"]), 0o644),
		os.WriteFile(conf, fmt.Appendf(nil, "include '%s/postgresql.conf'\n%s", p.data, parts["postgresql.conf"]), 0o644),
		os.WriteFile(hba, []byte(parts["pg_hba.conf"]+otherLogins), 0o644))
	if err != nil {
		return nil, err
	}
	if stop, err = startPostgresWith(ctx, s, "--config_file="+conf, "--hba_file="+hba); err != nil {
		return nil, err
	}
	psql := exec.CommandContext(ctx, filepath.Join(p.bin, "psql"), "-X", "-c", parts["sql"], "-c", loginsSQL,
		"-v", "ON_ERROR_STOP=1", conninfo(s.upstream, "sslmode=disable"))
	if _, err := output(psql); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// createAuthority creates the authority of accountService. It returns the settings for a server that has the public
// part at path, by the names of the parts.
func createAuthority(ctx context.Context, s setup, path string) (map[string]string, error) {
	if _, err := output(exec.CommandContext(ctx, s.program, "authority", "create", authorityFile(s))); err != nil {
		return nil, err
	}
	s.upstream = "127.0.0.1:5432" // the server has no address yet, and its settings do not depend on one
	config := filepath.Join(s.dir, "show.yaml")
	text := "listen: ['127.0.0.1:8443']\nurl: https://127.0.0.1:8443\nuser: nobody\nservices:\n" + accountService(s)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(ctx, s.program, "authority", "show", "account", "--config", config, "--path", path,
		"-o", "json").Output()
	var shown struct {
		Parts []struct{ Name, Content string }
	}
	if err := errors.Join(err, json.Unmarshal(out, &shown)); err != nil {
		return nil, fmt.Errorf("curfew authority show: %w", err)
	}
	parts := make(map[string]string)
	for _, part := range shown.Parts {
		parts[part.Name] = part.Content
	}
	return parts, nil
}

func takeAccounts(t *trial) error {
	if err := t.takePgbench(certificateName, t.accountAddr, "user=reader", true); err != nil {
		return err
	}
	if err := t.takePgbench(scramName, t.addr, "user=scram password=bench", true); err != nil {
		return err
	}
	t.values[loginRatioName] = t.values[scramName+pgbenchRateName] / t.values[certificateName+pgbenchRateName]
	return nil
}
