// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	osuser "os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"
)

// postgres is a data directory that all trials of a run share. The server asks for no password, because SCRAM would
// take most of the time of a new connection. It requires a certificate of clients with TLS.
type postgres struct {
	bin, data string
	owner     syscall.Credential
}

func findPostgres(runDir string) (*postgres, error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	u, err := osuser.Lookup("postgres")
	if err != nil || len(found) == 0 {
		return nil, errors.New("PostgreSQL is missing: run test/kit/scripts/setup.sh bench")
	}
	uid, uidErr := strconv.ParseUint(u.Uid, 10, 32)
	gid, gidErr := strconv.ParseUint(u.Gid, 10, 32)
	return &postgres{bin: filepath.Dir(found[len(found)-1]), data: filepath.Join(runDir, "postgres"),
		owner: syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}, errors.Join(uidErr, gidErr)
}

// asOwner makes a command run as the server's user.
func (p *postgres) asOwner(cmd *exec.Cmd) *exec.Cmd {
	cmd.Dir, cmd.SysProcAttr = p.data, &syscall.SysProcAttr{Credential: &p.owner}
	return cmd
}

func (p *postgres) chown(path string) error {
	return os.Chown(path, int(p.owner.Uid), int(p.owner.Gid))
}

// create makes the data directory.
func (p *postgres) create(ctx context.Context, pki *pki) error {
	if err := errors.Join(os.Mkdir(p.data, 0o700), p.chown(p.data)); err != nil {
		return err
	}
	// Without ctx: a killed initdb would leave its children running.
	initdb := exec.Command(filepath.Join(p.bin, "initdb"), "--no-sync", "-A", "trust", "-U", "postgres", "-D", p.data)
	if _, err := output(p.asOwner(initdb)); err != nil {
		return err
	}
	files := map[string][]byte{"pg_hba.conf": []byte("hostssl all all 127.0.0.1/32 trust clientcert=verify-ca\n" +
		"hostnossl all all 127.0.0.1/32 trust\n")}
	for name, from := range map[string]string{"server.crt": pki.serverCert, "server.key": pki.serverKey, "ca.crt": pki.caFile} {
		text, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		files[name] = text
	}
	for name, text := range files {
		path := filepath.Join(p.data, name)
		if err := errors.Join(os.WriteFile(path, text, 0o600), p.chown(path)); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// startPostgres starts a server with the tables of pgbench.
func startPostgres(ctx context.Context, s *setup) (stop func(), err error) {
	return startPostgresWith(ctx, s, "--ssl_ca_file=ca.crt")
}

// startPostgresWith takes further arguments of the server. They must let the user postgres in without TLS.
func startPostgresWith(ctx context.Context, s *setup, args ...string) (stop func(), err error) {
	p, err := findPostgres(s.runDir)
	if err != nil {
		return nil, err
	}
	_, err = os.Stat(p.data)
	first := err != nil
	if first {
		if err := p.create(ctx, s.pki); err != nil {
			return nil, err
		}
	}
	if s.upstream, err = freeAddr(); err != nil {
		return nil, err
	}
	args = append([]string{"-D", p.data, "-F", "-k", "", "-h", "127.0.0.1", "-p", portOf(s.upstream), "--ssl=on",
		"--autovacuum=off"}, args...)
	server, err := launch(ctx, s.dir, p.asOwner(exec.Command(filepath.Join(p.bin, "postgres"), args...)), syscall.SIGINT)
	if err != nil {
		return nil, err
	}
	const plain = "sslmode=disable"
	err = server.waitFor(ctx, func() error {
		return exec.CommandContext(ctx, filepath.Join(p.bin, "pg_isready"), "-d", conninfo(s.upstream, plain)).Run()
	})
	if err == nil && first {
		_, err = p.pgbench(ctx, conninfo(s.upstream, plain), "-i", "-q")
	}
	if err != nil {
		server.stop()
		return nil, fmt.Errorf("%w%s", err, server.logTail())
	}
	s.database = server
	return server.stop, nil
}

func conninfo(addr, more string) string {
	return fmt.Sprintf("host=127.0.0.1 port=%s user=postgres dbname=postgres gssencmode=disable %s", portOf(addr), more)
}

func (p *postgres) pgbench(ctx context.Context, conninfo string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	return output(exec.CommandContext(ctx, filepath.Join(p.bin, "pgbench"), append(args, conninfo)...))
}

// pgbenchRuns are the runs of pgbench: with lasting connections, and with a new one for each transaction.
var pgbenchRuns = []struct {
	name       string
	reconnects bool
}{{"pgbench -S: ", false}, {"pgbench -S -C: ", true}}

const (
	pgbenchRateName = "transactions/s"
	pgbenchCPUName  = "CPU us/transaction"
	pgbenchBothName = "CPU us/transaction, with the server"
)

func pgbenchMetrics(prefix string) (list []metric) {
	for _, run := range pgbenchRuns {
		name := prefix + run.name
		list = append(list, metric{name: name + pgbenchRateName, more: true}, metric{name: name + pgbenchCPUName},
			metric{name: name + pgbenchBothName})
	}
	return list
}

func takePostgres(prefix string) func(*trial) error {
	return func(t *trial) error {
		for _, run := range pgbenchRuns {
			if err := t.takePgbench(prefix+run.name, t.addr, "", run.reconnects); err != nil {
				return err
			}
		}
		return nil
	}
}

// takePgbench fills the rows that begin with name. login has further parts of the connection string.
func (t *trial) takePgbench(name, addr, login string, reconnects bool) error {
	p, err := findPostgres(t.runDir)
	if err != nil {
		return err
	}
	to := conninfo(addr, fmt.Sprintf("sslmode=verify-ca sslcert=%s sslkey=%s sslrootcert=%s %s",
		t.pki.clientCert, t.pki.clientKey, t.pki.caFile, login))
	args := []string{"-S", "-n", "-c", "8", "-j", "2", "-T", strconv.Itoa(max(1, int(t.sizes.pgbench.Seconds())))}
	costOf := t.costOf
	if reconnects {
		args, costOf = append(args, "-C"), t.costOfConnections
	}
	var report string
	serverBefore := t.database.familyCPU()
	took, err := costOf(func() (err error) {
		report, err = p.pgbench(t.ctx, to, args...)
		return err
	})
	if err != nil {
		return err
	}
	count, rate, err := parsePgbenchReport(report)
	if err != nil {
		return err
	}
	t.values[name+pgbenchRateName], t.values[name+pgbenchCPUName] = rate, perUnit(took.cpu, count)
	t.values[name+pgbenchBothName] = perUnit(took.cpu+t.database.familyCPU()-serverBefore, count)
	return nil
}

var pgbenchReport = regexp.MustCompile(`(?s)actually processed: ([1-9]\d*).*tps = ([\d.]+)`)

// parsePgbenchReport returns the number of transactions, and their rate per second.
func parsePgbenchReport(report string) (count int, rate float64, err error) {
	m := pgbenchReport.FindStringSubmatch(report)
	if m == nil {
		return 0, 0, fmt.Errorf("pgbench printed no result: %q", report)
	}
	count, countErr := strconv.Atoi(m[1])
	rate, rateErr := strconv.ParseFloat(m[2], 64)
	return count, rate, errors.Join(countErr, rateErr)
}
