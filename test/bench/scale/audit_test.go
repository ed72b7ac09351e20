// SPDX-License-Identifier: Apache-2.0

//go:build linux

package scale

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/audit/trail"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const auditRecords = 1_000_000

// workday is what each user does on each day, one step an hour.
var workday = []struct{ action, service string }{
	{api.AuditSignIn, ""},
	{api.AuditConnection, "db"}, {api.AuditConnection, "wiki"}, {api.AuditClose, "db"}, {api.AuditClose, "wiki"},
	{api.AuditConnection, "db"}, {api.AuditConnection, "wiki"}, {api.AuditClose, "db"}, {api.AuditClose, "wiki"},
	{api.AuditEnd, ""},
}

// BenchmarkAudit measures the commands that read an audit log of a million records, with few users and with many.
func BenchmarkAudit(b *testing.B) {
	for _, users := range []int{500, 20_000} {
		b.Run(fmt.Sprint(users, "-users"), func(b *testing.B) { benchmarkAudit(b, users) })
	}
}

func benchmarkAudit(b *testing.B, users int) {
	a := harness.Start(b, harness.Config{
		Services: fmt.Sprintf("  - {name: db, upstream: %q, allow: 'true'}\n", peers.StartEcho(b)),
	})
	a.Stop(b)
	dir := filepath.Join(a.Dir, "audit")
	writeWorkdays(b, dir, a.Name, users)
	a.Run(b)

	harness.Eventually(b, "the index", func() error {
		if r := a.Curfew(b, "audit", "accesses", "--since", "400d", "--limit", "1"); r.Code != 0 {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})

	b.ReportMetric(0, "ns/op") // not useful
	measure := func(name string, wantLines int, args ...string) {
		before, began := harness.CPUTime(b, a.ProxyPID(b)), time.Now()
		out := a.MustCurfew(b, append([]string{"audit"}, args...)...).Stdout
		b.ReportMetric(time.Since(began).Seconds(), name+"-s")
		if args[0] != "verify" {
			b.ReportMetric((harness.CPUTime(b, a.ProxyPID(b)) - before).Seconds(), name+"-agent-cpu-s")
		}

		if lines := strings.Count(out, "\n"); lines != wantLines {
			b.Errorf("%s: %d lines, want %d", name, lines, wantLines)
		}
	}

	accesses := auditRecords / len(workday) * 4
	measure("export", accesses+1, "accesses", "--since", "400d", "--csv")
	measure("user-accesses", accesses/users+1, "accesses", "--since", "400d", "--subject", "first.last7@example.com")
	measure("user-records", auditRecords/users+1, "--since", "400d", "--subject", "first.last7@example.com", "--limit", "0")
	measure("verify", 2, "verify", "--dir", dir)
	b.ReportMetric(timeToHash(b, dir).Seconds(), "hashes-s")
}

// writeWorkdays adds auditRecords records to the audit log of a stopped agent.
func writeWorkdays(b *testing.B, dir, node string, users int) {
	var owner syscall.Stat_t
	if err := syscall.Stat(dir, &owner); err != nil {
		b.Fatal(err)
	}
	w, err := trail.Open(trail.Config{Dir: dir, GID: int(owner.Gid), Keep: 400 * 24 * time.Hour, MaxSize: 1 << 40})
	if err != nil {
		b.Fatal(err)
	}
	defer w.Close() // Append has synced the records

	today := time.Now().Truncate(24 * time.Hour)
	for daysAgo := auditRecords / users / len(workday); daysAgo > 0; daysAgo-- {
		sessions := make([]session.ID, users)
		for i := range sessions {
			sessions[i] = session.NewID()
		}

		for hour, step := range workday {
			records := make([][]byte, users)
			for i := range records {
				at := time.Duration(hour-24*daysAgo)*time.Hour + time.Duration(i)*time.Hour/time.Duration(users)
				name := fmt.Sprint("first.last", i)
				records[i], _ = json.Marshal(api.AuditRecord{Time: today.Add(at), Node: node, Action: step.action,
					Issuer: "https://login.example.com", Subject: fmt.Sprintf("00u%08d", i), UserName: name,
					Email: name + "@example.com", Session: sessions[i], Service: step.service,
					Source: netip.MustParseAddrPort("10.20.130.140:40000")}) // all types have a JSON form
			}
			for some := range slices.Chunk(records, 1000) { // a file ends only between two calls
				if err := w.Append(true, some...); err != nil {
					b.Fatal(err)
				}
			}
		}
	}
}

// timeToHash returns how long it takes to read an audit log and hash each line, which is the least that verify must do.
func timeToHash(b *testing.B, dir string) time.Duration {
	began := time.Now()
	paths, err := trail.Files(dir)
	if err != nil {
		b.Fatal(err)
	}

	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			b.Fatal(err)
		}
		for lines := bufio.NewScanner(f); lines.Scan(); {
			_ = sha256.Sum256(lines.Bytes())
		}
		_ = f.Close() // read only
	}
	return time.Since(began)
}
