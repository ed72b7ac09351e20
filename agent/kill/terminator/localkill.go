// SPDX-License-Identifier: Apache-2.0

//go:build linux

package terminator

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// localKillsFile has the notes of "curfew kill --local" for the agent, in the state directory. Without a note the agent would not
// know which sessions were ended, because the command removes them from the kernel.
const localKillsFile = "killed-local.jsonl"

// localKill is one line of the file. It ends every matching session that the agent knows when it reads the line.
// The agent then removes the file, so that a restart does not end later sessions.
type localKill struct {
	At      time.Time `json:"at"` // for people, and to recognize a note that was written twice
	All     bool      `json:"all,omitempty"`
	Session string    `json:"session,omitempty"` // an ID, or the beginning of one
	Subject string    `json:"subject,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	// Result is what the command has reported, without the list of connections. Stored notes of earlier releases lack it.
	Result *api.KillResult `json:"result,omitempty"`
}

func newLocalKill(at time.Time, req api.KillRequest, result *api.KillResult) localKill {
	short := *result
	short.Connections = nil
	return localKill{At: at, All: req.All, Session: strings.ToLower(req.Session), Subject: req.Subject,
		Reason: req.Reason, Result: &short}
}

func (k localKill) selector() session.Selector {
	return session.Selector{All: k.All, ID: k.Session, Subject: k.Subject}
}

// write appends the note to the file and returns when it is on the disk. The agent may take the file away
// at the same time, perhaps unread: then the note is written again.
func (k localKill) write(state string) error {
	line, err := json.Marshal(k)
	if err != nil {
		return err
	}
	const attempts = 20 // the file is taken away only when it has a note
	for range attempts {
		var kept bool
		kept, err = appendLine(filepath.Join(state, localKillsFile), append(line, '\n'), (*os.File).Sync)
		if err != nil || kept {
			break
		}
		err = errors.New("the file keeps getting removed")
	}
	if err != nil {
		return fmt.Errorf("write a note for the agent: %w", err)
	}
	return nil
}

// appendLine appends a line to a file, and reports whether the file was still in its place afterwards. The directory belongs to the
// proxy's user, who may be an attacker. So appendLine follows no link, does not wait for the reader of a pipe, and writes only to a
// file with a single name.
func appendLine(path string, line []byte, sync func(*os.File) error) (kept bool, err error) {
	// The proxy's user reads and removes the file.
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o644)
	if err != nil {
		return false, err
	}
	wrote, err := f.Stat()
	if err == nil {
		if stat, ok := wrote.Sys().(*syscall.Stat_t); !ok || !wrote.Mode().IsRegular() || stat.Nlink > 1 {
			err = fmt.Errorf("%s isn't a regular file; remove it", path)
		}
	}
	if err == nil && wrote.Size() == 0 {
		_ = f.Chmod(0o644) // whatever the operator's umask is; a refusal must not cost the note
	}
	if err == nil {
		_, err = f.Write(line)
	}
	// The agent reads the file after it has taken it away, so it is enough that the file is in place now. A running agent
	// usually takes it during the sync.
	if err == nil {
		kept, err = isAt(path, wrote)
	}
	if kept {
		err = sync(f)
	}
	return kept, errors.Join(err, f.Close())
}

// isAt reports whether a path names a file.
func isAt(path string, file os.FileInfo) (bool, error) {
	now, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(file, now), err
}

// recentNotes is how many notes localKills remembers, to skip those that localKill.write has written twice.
const recentNotes = 64

// localKills applies each note once, and then removes it. Safe for concurrent use.
type localKills struct {
	path string

	mu     sync.Mutex
	left   bool        // to the next process
	read   int64       // bytes of the file that were applied
	recent []time.Time // localKill.At of the last notes
}

func newLocalKills(state string) localKills {
	return localKills{path: filepath.Join(state, localKillsFile)}
}

// apply calls end with the notes since the last call. Without new notes it makes one system call. A concurrent call waits until all
// notes are applied, so that no connection is admitted meanwhile. After an error of end, the notes stay for the next start.
func (l *localKills) apply(end func(localKill) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.left {
		return l.checkNoNote()
	}
	n, err := applyLines(l.path, l.read, l.onceLocked(end))
	if l.read += n; n > 0 && err == nil {
		err = l.removeLocked(end)
	}
	if err != nil {
		return fmt.Errorf("apply %s: %w", localKillsFile, err)
	}
	return nil
}

// applyAndRemove is apply for the start of the agent. It also finds the file of an agent that was killed in removeLocked.
func (l *localKills) applyAndRemove(end func(localKill) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := applyLines(l.path+".old", 0, l.onceLocked(end))
	if err == nil {
		err = removeFile(l.path + ".old")
	}
	if err == nil { // a file that cannot be read must stay where apply finds it
		var n int64
		n, err = applyLines(l.path, l.read, l.onceLocked(end))
		l.read += n
	}
	if err == nil {
		err = l.removeLocked(end)
	}
	if err != nil {
		return fmt.Errorf("apply %s: %w", localKillsFile, err)
	}
	return nil
}

// removeLocked applies the rest of the file and removes it: end has made the notes durable. The file is moved away before
// it is read, so that no note is lost: see localKill.write.
func (l *localKills) removeLocked(end func(localKill) error) error {
	old, from := l.path+".old", l.read
	if err := os.Rename(l.path, old); errors.Is(err, os.ErrNotExist) {
		l.read = 0
		return nil
	} else if err != nil {
		return err
	}
	l.read = 0
	if _, err := applyLines(old, from, l.onceLocked(end)); err != nil {
		return err
	}
	return removeFile(old)
}

// removeFile removes a file, if it exists, so that it does not come back after a loss of power.
func removeFile(path string) error {
	if err := os.Remove(path); errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// onceLocked returns a function that calls end, except for a recent note.
func (l *localKills) onceLocked(end func(localKill) error) func(localKill) error {
	return func(k localKill) error {
		if !k.At.IsZero() && slices.ContainsFunc(l.recent, k.At.Equal) {
			return nil
		}
		err := end(k)
		if err == nil {
			l.recent = append(l.recent[max(0, len(l.recent)-recentNotes+1):], k.At)
		}
		return err
	}
}

// applyLines calls end with each note of a file from an offset on, also after an error. It returns the length of those lines.
func applyLines(path string, from int64, end func(localKill) error) (n int64, err error) {
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && info.Size() <= from {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close() // read only
	var errs []error
	r := bufio.NewReader(io.NewSectionReader(f, from, info.Size()-from))
	for {
		line, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return n, errors.Join(errs...) // an incomplete line: it is read when it is whole
		}
		if err != nil {
			return n, errors.Join(append(errs, err)...)
		}
		var k localKill
		if err := json.Unmarshal(bytes.TrimSpace(line), &k); err != nil {
			k = localKill{All: true, Reason: "unreadable line in " + localKillsFile} // when in doubt, end
		}
		errs = append(errs, end(k))
		n += int64(len(line))
	}
}
