// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/util/display"
	"github.com/curfew-proxy/curfew/internal/util/listing"
)

// Texts for the values in an explanation. A value of a later release is shown as it is.
var (
	headlines = map[string]string{
		api.AccessAllowed: "%s can connect to %s",
		api.AccessRefused: "%s can't connect to %s",
		api.AccessMixed:   "whether %s can connect to %s differs between nodes or between users with that name",
	}
	resultWords = map[string]string{
		api.ConditionTrue: "yes", api.ConditionFalse: "no", api.ConditionError: "error", api.ConditionUnknown: "?",
	}
	limitWords = map[string]string{
		api.LimitSession: "the session's deadline", api.LimitService: "the service's limit",
		api.LimitRule: "a time-based rule", api.LimitEngine: "the policy engine's limit",
		api.LimitGrant: "a grant's expiration",
	}
	sourceWords = map[string]string{
		api.SourceGiven: "as given", api.SourceConnection: "assumed from the session's newest connection",
		api.SourceBound: "assumed from the session's bound address",
	}
)

// printExplanation prints the answers about one name. Nodes that agree share a block.
func printExplanation(w io.Writer, e *api.Explanation) error {
	var blocks []string
	nodes := map[string][]string{}
	for _, n := range e.Nodes {
		for _, access := range n.Access {
			block := describeAccess(&access)
			if nodes[block] == nil {
				blocks = append(blocks, block)
			}
			nodes[block] = append(nodes[block], n.Node)
		}
	}

	var b strings.Builder
	headline := cmp.Or(headlines[e.Answer], "it's unknown whether %s can connect to %s")
	fmt.Fprintln(&b, display.Clean(fmt.Sprintf(headline, e.Subject, e.Service)+circumstances(e)))
	for _, block := range blocks {
		fmt.Fprintf(&b, "\nnode:     %s\n%s", display.Clean(listing.FirstFew(nodes[block], ", ")), block)
	}
	for _, n := range e.Nodes {
		if len(n.Access)+n.Omitted == 0 {
			fmt.Fprintf(&b, "\n%s has no record of a user with that name\n", display.Clean(n.Node))
		}
	}

	_, err := io.WriteString(w, b.String())
	return err
}

// circumstances returns the request and the time of a question, for the end of a sentence.
func circumstances(e *api.Explanation) (words string) {
	if e.Path != "" {
		words = " for " + e.Method + " " + e.Path
	}
	if !e.At.IsZero() {
		words += " at " + cli.When(e.At)
	}
	return words
}

func describeAccess(a *api.SessionAccess) string {
	var b strings.Builder
	field := func(name, value string) {
		if value != "" {
			fmt.Fprintf(&b, "%-9s %s\n", name, display.Clean(value))
		}
	}

	person := a.User
	if a.Issuer != "" {
		person += fmt.Sprintf(" (subject %s at %s)", a.Subject, a.Issuer)
	}
	field("user:", person)
	if !a.Session.IsZero() {
		field("session:", a.Session.Short())
	}
	if a.Source.IsValid() {
		field("source:", fmt.Sprintf("%s (%s)", a.Source, cmp.Or(sourceWords[a.SourceFrom], a.SourceFrom)))
	} else {
		field("source:", "unknown; specify one with --source")
	}

	field("result:", strings.TrimSuffix(a.Answer+": "+a.Why, ": "))
	for i, limit := range a.Limits {
		if i == 0 {
			field("until:", describeLimit(limit))
		} else {
			field("later:", describeLimit(limit))
		}
	}
	for _, account := range a.Accounts {
		if account.Limit != nil {
			account.Name += ", until " + describeLimit(*account.Limit)
		}
		field("account:", account.Name)
	}
	for _, g := range a.Grants {
		field("grant:", fmt.Sprintf("%s (%s), from %s: %s", g.Name, g.ID, g.By, g.Reason))
	}
	for _, note := range a.Notes {
		field("note:", note)
	}

	b.WriteString("\n")
	describeConditions(&b, a.Conditions, "")
	return b.String()
}

func describeConditions(b *strings.Builder, list []api.Condition, indent string) {
	for _, c := range list {
		line := strings.Join(strings.FieldsFunc(c.Text, func(r rune) bool { return r == '\n' }), " ")
		switch {
		case c.Kind == "account":
			line = "account " + c.Text + ":"
		case len(c.Parts) > 0 && c.Kind != "":
			line = c.Kind + ": " + c.Needs + " of"
		case len(c.Parts) > 0:
			line = c.Needs + " of"
		case c.Kind == "allow" || c.Kind == "require": // the others are sentences
			line = c.Kind + ": " + line
		}

		line = display.Clean(line)
		if c.Refuses && !slices.ContainsFunc(c.Parts, func(part api.Condition) bool { return part.Refuses }) {
			line += "   <-- denies access"
		}
		fmt.Fprintf(b, "  %-5s  %s%s\n", display.Clean(cmp.Or(resultWords[c.Result], c.Result)), indent, line)

		below := strings.Repeat(" ", 13) + indent
		if c.Detail != "" && len(c.Parts) == 0 {
			fmt.Fprintln(b, below+display.Clean(c.Detail))
		}
		for _, v := range c.Values {
			fmt.Fprintln(b, below+display.Clean(v.Name+" = "+v.Value))
		}
		describeConditions(b, c.Parts, indent+"  ")
	}
}

func describeLimit(l api.AccessLimit) string {
	return fmt.Sprintf("%s (%s)", cli.When(l.At), cmp.Or(limitWords[l.By], l.By))
}

// printPeople prints who may connect. Nodes that agree about a person share a row.
func printPeople(w io.Writer, e *api.Explanation) error {
	type row struct{ user, issuer, subject, session, accounts, answer string }
	var rows []row
	nodes := map[row][]string{}
	sources := map[row]string{} // only the nodes with a connection know one
	names := cli.Namesakes{}
	subjects := map[[2]string][]string{} // by name and issuer

	for _, n := range e.Nodes {
		for _, a := range n.Access {
			r := row{user: a.User, issuer: a.Issuer, subject: a.Subject, session: a.Session.Short(), answer: shortAnswer(&a),
				accounts: shortAccounts(&a)}

			if nodes[r] == nil {
				rows = append(rows, r)
			}
			nodes[r] = append(nodes[r], n.Node)
			names.Add(a.User, a.Issuer)
			name := [2]string{a.User, a.Issuer}
			subjects[name] = append(subjects[name], a.Subject)
			if a.Source.IsValid() {
				sources[r] = a.Source.String()
			}
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(a.user, b.user) })

	t := cli.NewTable(w, "USER", "SESSION", "SOURCE", "ACCOUNTS", "NODES", "MAY CONNECT")
	for _, r := range rows {
		user := r.user + names.Suffix(r.user, r.issuer)
		if slices.ContainsFunc(subjects[[2]string{r.user, r.issuer}], func(s string) bool { return s != r.subject }) {
			user += " (subject " + r.subject + ")"
		}
		t.Row(user, r.session, sources[r], r.accounts, listing.FirstFew(nodes[r], ", "), r.answer)
	}
	if err := t.Flush(); err != nil {
		return err
	}

	refusing := map[int][]string{} // by the number of people
	for _, n := range e.Nodes {
		if n.Refused > 0 {
			refusing[n.Refused] = append(refusing[n.Refused], n.Node)
		}
	}
	for _, count := range slices.Sorted(maps.Keys(refusing)) {
		fmt.Fprintf(w, "refused on %s: %s with a live session\n", display.Clean(listing.FirstFew(refusing[count], ", ")),
			listing.Count(count, "other user"))
	}

	_, err := fmt.Fprintln(w, "users without a live session aren't listed")
	return err
}

func shortAnswer(a *api.SessionAccess) string {
	if len(a.Limits) == 0 {
		return "maybe: " + a.Why
	}

	end := a.Limits[0]
	answer := fmt.Sprintf("until %s (%s)", shortTime(end.At), cmp.Or(limitWords[end.By], end.By))
	return strings.Join(append([]string{answer}, a.Notes...), "; ")
}

// shortAccounts lists the accounts, with the end of each that ends before the access does.
func shortAccounts(a *api.SessionAccess) string {
	var list []string
	for _, account := range a.Accounts {
		if end := account.Limit; end != nil && (len(a.Limits) == 0 || end.At.Before(a.Limits[0].At)) {
			account.Name += " (until " + shortTime(end.At) + ")"
		}
		list = append(list, account.Name)
	}
	return strings.Join(list, ", ")
}

func shortTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04") }
