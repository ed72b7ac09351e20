// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/agent/config"
	"github.com/curfew-proxy/curfew/agent/identity/openid"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/service/protocols"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// question is a question of setup. Its answer may have come from a flag.
type question struct {
	flag       string // that answers it
	text       string
	answer     *string
	fallback   string              // for an empty answer
	optional   bool                // an empty answer is right
	hidden     bool                // the terminal does not show the answer
	protocolOf *firstService       // its usual protocol replaces fallback; may be nil
	tidy       func(string) string // corrects a pasted answer before its check; may be nil
	webOnly    bool                // it is put only at a terminal, and if the first service is a web application
	check      func(context.Context, string) error
}

// questions returns the questions about the host and the first service, in their order.
func (s *setup) questions() []question {
	host, _ := os.Hostname() // without a name, there is no default
	ruleIsFlag := s.allow != ""
	return []question{
		{flag: "url", text: "URL of this host for browsers and clients", answer: &s.url, fallback: "https://" + host + ":8443",
			tidy: tidyURL, check: checkURL},
		{flag: "issuer", text: "Issuer URL of your OpenID provider", answer: &s.issuer,
			tidy: s.tidyIssuer, check: s.online(s.checkIssuer)},
		{flag: "client-id", text: "Client ID registered with the provider", answer: &s.clientID},
		{flag: "client-secret-file",
			text: "Client secret (leave empty for a public client)", answer: &s.secret, optional: true, hidden: true},
		{flag: "service", text: "Name of the first service", answer: &s.service.name},
		{flag: "service", text: "Its address, as HOST:PORT", answer: &s.service.upstream,
			tidy: s.service.tidyUpstream, check: s.checkAddress},
		{flag: "service", text: "Its protocol (" + listing.Series(protocols.Names(), "or") + " for a web application)",
			answer: &s.service.protocol, tidy: strings.ToLower, protocolOf: &s.service},
		{flag: "service", text: "Its hostname in the browser, such as wiki.example.com", answer: &s.service.host,
			webOnly: true},
		{flag: "allow", text: `Who can use it, such as "dba" in identity.groups (true allows everyone who can sign in)`,
			answer: &s.allow, check: func(_ context.Context, expr string) error { return checkRule(expr, ruleIsFlag) }},
	}
}

// answer completes s: from its flags and, if a necessary one is missing and there is a terminal, by asking.
// It checks all answers.
func (a *app) answer(ctx context.Context, s *setup, in *bufio.Reader) error {
	lacksProvider := s.token == "" && (s.issuer == "" || s.clientID == "")
	lacksHost := s.service.protocol == config.ProtocolHTTP && s.service.host == ""
	lacksService := s.service.name == "" || s.service.upstream == "" || s.allow == "" || lacksHost
	s.asked = isTerminal(os.Stdin) && (lacksProvider || lacksService)

	questions := slices.DeleteFunc(s.questions(), func(q question) bool {
		return s.token != "" && slices.Contains(providerFlags, q.flag)
	})
	for i := range s.more {
		f := &s.more[i]
		questions = append(questions,
			question{flag: "service", answer: &f.upstream, tidy: f.tidyUpstream, check: s.checkAddress},
			question{flag: "service", answer: &f.protocol, protocolOf: f})
	}

	// The flags come first, so that a mistake in one costs no typed answer.
	var open []question
	for _, q := range questions {
		if s.asked && *q.answer == "" && q.text != "" {
			open = append(open, q)
		} else if err := a.put(ctx, s, q, in, false); err != nil {
			return err
		}
	}
	if s.asked {
		if err := s.checkBeforeAsking(ctx); err != nil {
			return err
		}
	}

	for _, q := range open {
		if q.flag == "client-id" {
			fmt.Fprintf(a.Err, "Register a client with the provider, using the redirect URL %s\n", s.redirectURL())
		}
		if err := a.put(ctx, s, q, in, true); err != nil {
			return err
		}
	}

	if err := a.offerProcesses(ctx, s, &s.service, in); err != nil {
		return err
	}
	for i := range s.more {
		if err := a.offerProcesses(ctx, s, &s.more[i], in); err != nil {
			return err
		}
	}

	if s.token != "" {
		return nil
	}
	s.advice, _ = openid.AdviceFor(ctx, s.issuer, !s.offline) // checkIssuer has reported what is wrong
	if s.offline {
		fmt.Fprintln(a.Err,
			"note: with --offline, the profile is based only on the issuer URL, so the agent may detect a different one")
		fmt.Fprintf(a.Err, "note: the provider must report its issuer as exactly %s; a trailing slash matters\n", s.issuer)
	}
	return nil
}

// put gets and checks the answer to a question. If it asks, it does so until the answer is right.
func (a *app) put(ctx context.Context, s *setup, q question, in *bufio.Reader, ask bool) error {
	if q.webOnly && (!s.asked || s.service.protocol != config.ProtocolHTTP) {
		return nil
	}
	if q.protocolOf != nil {
		q.fallback = q.protocolOf.usualProtocol(ask)
	}

	for {
		if ask {
			fmt.Fprint(a.Err, q.text)
			if q.fallback != "" {
				fmt.Fprintf(a.Err, " [%s]", q.fallback)
			}
			fmt.Fprint(a.Err, ": ")
			line, err := readLine(ctx, in, q.hidden)
			if err != nil {
				return err
			}
			*q.answer = line
		}
		*q.answer = cmp.Or(*q.answer, q.fallback)
		if q.tidy != nil && *q.answer != "" {
			*q.answer = q.tidy(*q.answer)
		}

		var err error
		switch {
		case *q.answer == "" && !q.optional:
			err = cli.Usage("a value is required")
		case *q.answer != "" && q.check != nil:
			err = q.check(ctx, *q.answer)
		}
		if err == nil && ask {
			err = s.checkDraft(ctx)
		}
		if err == nil {
			return nil
		}
		if !ask {
			return fmt.Errorf("--%s: %w", q.flag, err)
		}
		a.Report(err)
	}
}

// readLine reads a line from the terminal. It returns when ctx is done, while a goroutine goes on reading until the program ends.
func readLine(ctx context.Context, in *bufio.Reader, hidden bool) (string, error) {
	if hidden {
		defer hideInput(os.Stdin)()
	}
	type result struct {
		line string
		err  error
	}
	read := make(chan result, 1)
	go func() {
		line, err := in.ReadString('\n')
		read <- result{strings.TrimSpace(line), err}
	}()
	select {
	case <-ctx.Done():
		return "", errors.New("interrupted; nothing was written")
	case r := <-read:
		if errors.Is(r.err, io.EOF) {
			return "", errors.New("the input ended; nothing was written")
		}
		return r.line, r.err
	}
}

// hideInput makes the terminal not show what the user types, until the returned function is called.
func hideInput(terminal *os.File) (show func()) {
	fd := int(terminal.Fd())
	old, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return func() {}
	}
	hidden := *old
	hidden.Lflag &^= unix.ECHO
	hidden.Lflag |= unix.ECHONL
	_ = unix.IoctlSetTermios(fd, unix.TCSETS, &hidden) // then the input is visible
	return func() { _ = unix.IoctlSetTermios(fd, unix.TCSETS, old) }
}

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}
