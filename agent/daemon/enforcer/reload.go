// SPDX-License-Identifier: Apache-2.0

//go:build linux

package enforcer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/bpf"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/wait"
)

// ReloadResult is the result of a reload.
type ReloadResult struct {
	Began session.Instant // when Config.Load was called
	Note  string          // from Reload.Accept
	Err   error           // why the old settings stay in use, or nil
}

// offer has new settings for the proxy process.
type offer struct {
	settings Settings
	base     *Settings     // what a refresh has changed; nil for a reload
	answer   chan answered // has room for the answer
}

type answered struct {
	note string
	err  error
}

// Reload calls Config.Load and sends the settings to the proxy process. It does not wait for that.
func (s *Supervisor) Reload() { wait.Wake(s.reload) }

// reloadLoop carries out reloads, refreshes and upgrades, one after another, until ctx is done. It starts when the
// first proxy process is ready.
func (s *Supervisor) reloadLoop(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-s.serving:
	}
	refresh := time.Tick(refreshInterval)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.reload:
			s.reloadNow(ctx)
		case <-refresh:
			s.refreshNow(ctx)
		case <-s.upgrade:
			if s.upgradeNow(ctx) {
				return nil
			}
		}
	}
}

// reloadNow carries out one reload. The service manager waits for READY=1 also after an error.
func (s *Supervisor) reloadNow(ctx context.Context) {
	result := ReloadResult{Began: bpf.Now()}
	s.tell(reloading())
	settings, err := s.cfg.Load()
	if err == nil {
		result.Note, err = s.offer(ctx, settings, nil)
	}
	if ctx.Err() != nil {
		return // the agent stops
	}
	result.Err = err
	status := "configuration reloaded"
	if err != nil {
		status = "reload refused, keeping the old configuration: " + err.Error()
		s.log.Error("configuration not reloaded: keeping the old one", "error", err)
	}
	s.tell("READY=1\nSTATUS=" + strings.Join(strings.Fields(status), " ")) // the protocol is lines
	s.cfg.OnReload(result)
}

// offer sends settings to the proxy process and returns its answer.
func (s *Supervisor) offer(ctx context.Context, settings Settings, base *Settings) (note string, err error) {
	timeout := time.NewTimer(s.cfg.ReloadTimeout)
	defer timeout.Stop()
	o := &offer{settings: settings, base: base, answer: make(chan answered, 1)}
	select {
	case s.offers <- o:
	case <-timeout.C:
		return "", fmt.Errorf("no proxy process became ready within %v: restart the agent to start one with the new configuration", s.cfg.ReloadTimeout)
	case <-ctx.Done():
		return "", ctx.Err()
	}
	select {
	case a := <-o.answer:
		return a.note, a.err
	case <-timeout.C:
		return "", fmt.Errorf("the proxy process didn't respond within %v but may still apply the new "+
			"configuration; see its log", s.cfg.ReloadTimeout)
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// newOffers returns the channel of new settings, or nil while the proxy process cannot use any.
func (w *watched) newOffers() <-chan *offer {
	if !w.ready || w.drainBy != nil {
		return nil
	}
	return w.offers
}

// sendOffer sends new settings to the proxy process.
func (w *watched) sendOffer(o *offer) {
	if w.overtaken(o) {
		o.answer <- answered{err: errOvertaken}
		return
	}
	w.offerSeq++
	err := sendSettings(w.child.fd, w.offerSeq, &o.settings)
	if err != nil {
		o.answer <- answered{err: fmt.Errorf("send configuration to the proxy process: %w", err)}
		return
	}
	w.offered[w.offerSeq] = o
}

// receiveAnswer handles the answer to an offer. If the proxy process has accepted the settings, the next one gets them, too.
func (w *watched) receiveAnswer(e event) {
	o := w.offered[e.seq]
	if o == nil {
		return // there was no such offer
	}
	delete(w.offered, e.seq)
	if e.typ == typeRefused {
		o.answer <- answered{err: errors.New(e.text)}
		return
	}
	w.useSettings(o.settings)
	o.answer <- answered{note: e.text}
}

// failOffers answers all offers when the proxy process has ended.
func (w *watched) failOffers() {
	for _, o := range w.offered {
		o.answer <- answered{err: errors.New("the proxy process exited before it responded")}
	}
}

func sendSettings(fd int, seq uint32, settings *Settings) error {
	f, err := settings.file()
	if err != nil {
		return err
	}
	defer f.Close() // the message has its own
	return sendFile(fd, &message{typ: typeReload, seq: seq}, f)
}

// sendFile is send for a message that carries a file.
func sendFile(fd int, m *message, f *os.File) error {
	return unix.Sendmsg(fd, m.append(nil), unix.UnixRights(int(f.Fd())), nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
}

// useSettings gives settings to the proxy processes that start from now on.
func (s *Supervisor) useSettings(settings Settings) {
	s.settings = settings
	s.accepted.Store(&settings)
	s.retirees.maxAge.Store(int64(settings.MaxAge))
}
