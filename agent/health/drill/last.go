// SPDX-License-Identifier: Apache-2.0

//go:build linux

package drill

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// lastFile is in the state directory. It has the api.LastDrill of this node, in JSON.
const lastFile = "drill.json"

// maxFailures limits api.LastDrill.Failures, in bytes.
const maxFailures = 500

// summarize returns what the members publish of a drill.
func (l *Leader) summarize(res api.DrillResult, by api.Caller) *api.LastDrill {
	last := &api.LastDrill{Number: 1, Time: res.Time, Node: res.Node, By: by.Name, Passed: res.Verdict.Over}
	if before := l.Fleet.Get().LastDrill(); before != nil {
		last.Number = before.Number + 1
	}

	for _, node := range res.Nodes {
		if node.State == api.DrillPassed {
			last.Nodes++
		}
	}

	var texts []string
	for _, p := range res.Verdict.Failures() {
		texts = append(texts, p.Text)
	}
	last.Failures = listing.Shorten(strings.Join(texts, "; "), maxFailures)
	return last
}

// describe returns the message of the audit record.
func describe(last *api.LastDrill) string {
	if !last.Passed {
		return "FAILED: " + last.Failures
	}
	return "passed on " + listing.Count(last.Nodes, "node")
}

// keep publishes a result, and stores it for the next start.
func (l *Leader) keep(last *api.LastDrill) {
	l.Fleet.PublishDrill(last)

	data, _ := json.Marshal(last) // nothing in it can fail to encode
	if err := atomicfile.Write(filepath.Join(l.State, lastFile), data); err != nil {
		l.Log.Error("result of the drill not stored: a restart forgets it", "error", err)
	}
}

func (l *Leader) restore() {
	data, err := os.ReadFile(filepath.Join(l.State, lastFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}

	var last api.LastDrill
	if err == nil {
		err = json.Unmarshal(data, &last)
	}
	if err != nil {
		l.Log.Warn("result of the last drill not read: the next drill replaces it", "file", lastFile, "error", err)
		return
	}
	l.Fleet.PublishDrill(&last)
}
