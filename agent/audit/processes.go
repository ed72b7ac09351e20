// SPDX-License-Identifier: Apache-2.0

//go:build linux

package audit

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// maxProgram is the longest name of a program or a Unix user in a list of processes, in bytes.
const maxProgram = 64

// ProcessesEnded records that this node has ended what a session had started through a service, or that this goes on
// after a revocation. It does not wait for the disk.
func (r *Recorder) ProcessesEnded(s *session.Session, service string, end session.End, p api.AuditedProcesses) {
	attrs := []any{"session", s.ID, "subject", s.Identity.Subject, "service", service, "reason", end.Reason,
		"by", end.By, "ended", p.Ended, "left", p.Left, "lost", p.Lost, "spared", p.Spared, "go_on", p.GoOn}
	if p.Error != "" {
		attrs = append(attrs, "error", p.Error)
	}

	level := slog.LevelInfo
	if p.Left+p.Lost > 0 || p.Error != "" {
		level = slog.LevelWarn
	}
	message := "processes killed"
	if p.GoOn > 0 {
		message = "processes left running"
	}
	r.Log.Log(context.Background(), level, message, attrs...)

	record := r.dated(namesOf(&s.Identity).record(api.AuditRecord{Action: api.AuditProcesses, By: end.By, Session: s.ID,
		Service: service, Reason: string(end.Reason), Message: listing.Excerpt(end.Message, maxProblemText)}))
	addProcesses(&record, p, recordSize)
	r.write(record)
}

// Kept records that root starts or rescues a program which no order will end. The session is the one whose login runs the
// command, or nil if that is unknown. Kept returns when the record is on the disk, with an error if it is not.
func (r *Recorder) Kept(s *session.Session, service string, req api.KeepRequest, by api.Caller) error {
	program := listing.Excerpt(req.Program, maxMessage)
	record := api.AuditRecord{Action: api.AuditKeep, By: by.Name, Source: by.Source, Service: service,
		Message: fmt.Sprintf("kills won't affect the program %q, PID %d", program, req.PID)}
	attrs := []any{"by", by.Name, "program", program, "pid", req.PID, "service", service}

	if s != nil {
		record.Session = s.ID
		record = r.complete(namesOf(&s.Identity)).record(record)
		attrs = append(attrs, "session", s.ID, "subject", s.Identity.Subject)
	}

	r.Log.Warn("process kept", attrs...)
	return r.addNow([]api.AuditRecord{r.dated(record)})
}

// addProcesses gives a record the counts, and as many processes as fit into a record of size bytes. The first one
// always fits.
func addProcesses(record *api.AuditRecord, p api.AuditedProcesses, size int) {
	p.Error = listing.Excerpt(p.Error, maxProblemText)
	p.UnseenOn = listing.Excerpt(p.UnseenOn, maxProblemText)
	record.Processes = &api.AuditedProcesses{ProcessCounts: p.ProcessCounts, Survivors: someSurvivors(p.Survivors, size/3)}
	free := size - sizeOf(record) - len(`,"list":[]`)

	for i, process := range tellingFirst(p.List) {
		process = withShortNames(process)
		free -= sizeOf(&process) + len(",")
		if free < 0 && i > 0 {
			return
		}
		record.Processes.List = append(record.Processes.List, process)
	}
}

func withShortNames(process api.Process) api.Process {
	process.User = listing.Excerpt(process.User, maxName)
	process.Issuer = listing.Excerpt(process.Issuer, maxName)
	process.Subject = listing.Excerpt(process.Subject, maxName)
	process.Program = listing.Excerpt(process.Program, maxProgram)
	process.UnixUser = listing.Excerpt(process.UnixUser, maxProgram)
	process.Scope = listing.Excerpt(process.Scope, maxName)
	return process
}

// someSurvivors returns as many survivors as fit into size bytes.
func someSurvivors(all api.Survivors, size int) api.Survivors {
	spared := tellingFirst(all.Spared)
	for i := range spared {
		spared[i] = withShortNames(spared[i])
	}

	free := room{bytes: size}
	return api.Survivors{
		Revoked:  fill(&free, &all.Revoked),
		Unmarked: fill(&free, &all.Unmarked),
		Spared:   fill(&free, &spared),
	}
}

// tellingFirst sorts processes so that a short list says the most: first those that are left, then one of each person,
// then one of each program, and then the rest.
func tellingFirst(list []api.Process) []api.Process {
	type person struct{ issuer, subject string }
	type program struct {
		person
		node, name, unixUser string
	}

	var left, ofNewPerson, ofNewProgram, rest []api.Process
	people := map[person]bool{}
	programs := map[program]bool{}
	for _, p := range list {
		who := person{p.Issuer, p.Subject}
		what := program{who, p.Host(), p.Program, p.UnixUser}

		switch {
		case p.Outcome == api.OutcomeLeft:
			left = append(left, p)
		case !people[who]:
			ofNewPerson = append(ofNewPerson, p)
		case !programs[what]:
			ofNewProgram = append(ofNewProgram, p)
		default:
			rest = append(rest, p)
		}
		people[who] = true
		programs[what] = true
	}
	return slices.Concat(left, ofNewPerson, ofNewProgram, rest)
}

// soleOwner returns the person who has started all processes of an order, if there is just one.
func (r *Recorder) soleOwner(list []api.Process) (owner names, found bool) {
	isOther := func(p api.Process) bool { return p.Issuer != list[0].Issuer || p.Subject != list[0].Subject }
	if len(list) == 0 || slices.ContainsFunc(list, isOther) {
		return names{}, false
	}
	return r.complete(namesOf(&session.Identity{Issuer: list[0].Issuer, Subject: list[0].Subject})), true
}
