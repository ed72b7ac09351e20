// SPDX-License-Identifier: Apache-2.0

package killreport

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/listing"
	"github.com/curfew-proxy/curfew/internal/util/shell"
)

const (
	// maxPeople limits the people in the verdict's line.
	maxPeople = 3
	// maxName limits a name in it, in bytes.
	maxName = 120
)

// forPeople returns the end of a sentence that says whose access a kill is about. It is empty if that is not known.
func forPeople(res api.KillResult) string {
	if len(res.People) == 0 {
		return ""
	}
	return " for " + namePeople(res)
}

// peopleOfConnections returns the people of a kill without the agent, whose result has subjects only in its connections.
// It returns nil if a session has none of those, because a part of the people would read like all of them.
func peopleOfConnections(res api.KillResult) (people []api.KilledPerson) {
	owners := map[session.ID]api.KilledPerson{}
	for _, c := range res.Connections {
		owners[c.Session] = api.KilledPerson{Subject: c.Subject, UserName: c.User}
	}

	listed := map[string]bool{}
	for _, id := range res.Sessions {
		owner := owners[id]
		if owner.Subject == "" {
			return nil
		}

		if !listed[owner.Subject] {
			listed[owner.Subject] = true
			people = append(people, owner)
		}
	}
	return people
}

// namePeople uses names that people cannot have chosen, and marks an unchecked address as such. It adds the issuer
// where two people have the same name.
func namePeople(res api.KillResult) string {
	nameOf := func(p api.KilledPerson) string { return cmp.Or(p.Email, p.Subject) }

	var names counts
	for _, p := range res.People[:min(len(res.People), maxPeople)] {
		name := shell.Quote(listing.Shorten(nameOf(p), maxName))

		isTwin := func(other api.KilledPerson) bool { return other != p && nameOf(other) == nameOf(p) }
		switch i := slices.IndexFunc(res.People, isTwin); {
		case i < 0:
		case res.People[i].Issuer != p.Issuer:
			name += " (" + p.Issuer + ")"
		default:
			name += " (" + shell.Quote(listing.Shorten(p.Subject, maxName)) + ")"
		}

		switch {
		case p.UncheckedEmail != "":
			name += " (unverified address " + shell.Quote(listing.Shorten(p.UncheckedEmail, maxName)) + ")"
		case p.Email == "" && p.UserName != "" && p.UserName != p.Subject:
			name += " (signed in as " + shell.Quote(listing.Shorten(p.UserName, maxName)) + ")"
		}
		names = append(names, name)
	}

	if rest := res.PeopleCount - len(names); rest > 0 {
		names = append(names, fmt.Sprintf("%d more", rest))
	}
	return names.String()
}

// namesakes returns a warning for each address that the operator may have meant.
func (k Kill) namesakes() (warnings []string) {
	req := k.Request

	var addresses []string // several people can have the same
	for _, n := range k.Result.Namesakes {
		if !slices.Contains(addresses, n.Address) {
			addresses = append(addresses, n.Address)
		}
	}

	for _, address := range firstOf(addresses) {
		req.Subject = address

		command := "curfew sessions --subject " + shell.Quote(address)
		switch {
		case req.DryRun || !req.EndsWholeAccess(): // a hint must not end more than the order does
		case req.Lock:
			command = req.LockCommand()
		case req.Reason != "":
			command = "curfew kill --subject " + shell.Quote(address) + " --reason " + shell.Quote(req.Reason)
		default:
			command = "curfew kill --subject " + shell.Quote(address)
		}

		warnings = append(warnings,
			fmt.Sprintf("%s does not match %s, who is still signed in; if you meant that user, run: %s",
				shell.Quote(k.Request.Subject), shell.Quote(address), command))
	}
	return warnings
}
