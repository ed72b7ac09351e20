// SPDX-License-Identifier: Apache-2.0

package hostcmd

import (
	"fmt"
	"slices"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// printAccessChanges prints who would gain and lose each service.
func (a *app) printAccessChanges(c *api.AccessChanges) error {
	const title = "who gains or loses access"

	fmt.Fprintln(a.Out)
	switch {
	case c == nil:
		fmt.Fprintln(a.Out, title+": not checked, because the agent is too old")
		return nil
	case c.SignedIn == 0:
		fmt.Fprintln(a.Out, title+": not checked, because no one is signed in")
		return nil
	case len(c.List)+len(c.Unchecked) == 0:
		fmt.Fprintf(a.Out, "%s, out of %s: no one\n", title, listing.Count(c.SignedIn, "signed-in user"))
		return nil
	}

	fmt.Fprintf(a.Out, "%s, out of %s:\n", title, listing.Count(c.SignedIn, "signed-in user"))
	t := cli.NewTable(a.Out, "SERVICE", "ACCOUNT", "CHANGE", "USERS")
	for _, change := range c.List {
		if change.Right != "" {
			change.Service = "(" + change.Right + ")"
		}
		t.Row(change.Service, change.Account, describeChange(&change), namePeople(&change))
	}
	if err := t.Flush(); err != nil {
		return err
	}

	depends := func(c api.AccessChange) bool { return c.Before == api.AccessUnknown || c.After == api.AccessUnknown }
	if slices.ContainsFunc(c.List, depends) {
		fmt.Fprintln(a.Out, `"may" means that it depends on the address or the request`)
	}
	if c.Omitted > 0 {
		fmt.Fprintf(a.Out, "not listed: %s\n", listing.Count(c.Omitted, "more row"))
	}
	if len(c.Unchecked) > 0 {
		fmt.Fprintf(a.Out, "not checked for all users, because time ran out: %s\n",
			display.Clean(listing.FirstFew(c.Unchecked, ", ")))
	}
	return nil
}

func describeChange(c *api.AccessChange) string {
	switch {
	case c.After == api.AccessRefused:
		return "loses"
	case c.Before == api.AccessAllowed:
		return "may lose"
	case c.After == api.AccessAllowed:
		return "gains"
	case c.Before == api.AccessRefused:
		return "may gain"
	}
	return "may gain or lose"
}

// namePeople names the first people of a change, and counts the others.
func namePeople(c *api.AccessChange) string {
	const most = 10

	var names []string
	for _, p := range c.People {
		names = append(names, p.User)
	}
	return listing.FirstOf(names, most, c.Count)
}
