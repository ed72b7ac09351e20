// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/trust/jose"
)

// userChange is what a request says about a user.
type userChange struct {
	activates, deactivates bool    // at most one; neither: the state stays
	name, externalID       *string // nil: it stays
	badName                error   // the request has a name that is left out
	replacesProfile        bool
	profile                []operation

	joins, leaves []string // the IDs of groups
	unknownGroups bool     // the user may have joined or left any others
	delete        bool
}

// parseUser reads the body of a POST or PUT. Names that it leaves out stay, because they find the user's sessions.
func parseUser(body []byte) (*userChange, error) {
	ops, err := operationsOf(opReplace, body)
	if err != nil {
		return nil, err
	}
	c, err := changeOf(slices.DeleteFunc(ops, func(o operation) bool { return o.attribute == "groups" })) // read-only
	if err != nil {
		return nil, err
	}
	if c.externalID != nil && *c.externalID == "" {
		c.externalID = nil
	}
	c.replacesProfile = true
	return c, nil
}

func parseUserPatch(body []byte) (*userChange, error) {
	ops, err := parsePatch(body)
	if err != nil {
		return nil, err
	}
	return changeOf(ops)
}

// changeOf sums up operations. If one of them deactivates the user, no other undoes that, and no bad name stops it.
func changeOf(ops []operation) (*userChange, error) {
	c := &userChange{}
	for _, o := range ops {
		switch o.simple() {
		case "active":
			active, ok := parseBool(o.newValue())
			if !ok {
				return nil, badRequest("invalidValue", "active must be true or false")
			}
			c.activates, c.deactivates = c.activates || active, c.deactivates || !active
		case "username":
			if name := c.readName("userName", &o); name != nil && *name != "" {
				c.name = name
			}
		case "externalid":
			c.externalID = cmp.Or(c.readName("externalId", &o), c.externalID)
		default:
			c.profile = append(c.profile, o)
		}
		if o.attribute == "groups" {
			c.editGroups(&o)
		}
	}
	if c.activates = c.activates && !c.deactivates; c.badName != nil && !c.deactivates {
		return nil, c.badName
	}
	return c, nil
}

// maxGroups limits the groups for which a request asks whether they matter. Beyond it, they do.
const maxGroups = 16

// editGroups notes an operation on the user's groups.
func (c *userChange) editGroups(o *operation) {
	ids, err := parseReferences(o.value)
	ids = append(ids, o.where.allowed("value")...)

	switch {
	case err != nil || o.malformed || len(c.joins)+len(c.leaves)+len(ids) > maxGroups:
		c.unknownGroups = true
	case o.op == opAdd:
		c.joins = append(c.joins, ids...)
	case o.op == opRemove && len(ids) > 0:
		c.leaves = append(c.leaves, ids...)
	default:
		c.unknownGroups = true
	}
}

func (c *userChange) readName(attribute string, o *operation) *string {
	name, err := parseName(attribute, o.newValue())
	if err != nil {
		c.badName = err
		return nil
	}
	return &name
}

// apply returns the record after the change, but for its state.
func (c *userChange) apply(r directory.Record) directory.Record {
	if c.name != nil {
		r.Name = *c.name
	}
	if c.externalID != nil {
		r.ExternalID = *c.externalID
	}
	if c.replacesProfile {
		r.Profile = directory.Profile{}
	}
	for _, o := range c.profile {
		editProfile(&r.Profile, o)
	}
	return r
}

// editProfile applies an operation. It ignores attributes that are not stored and values that it cannot read, and cuts
// long ones: none of them has an effect on access.
func editProfile(p *directory.Profile, o operation) {
	switch [2]string{o.attribute, o.sub} {
	case [2]string{"displayname"}:
		p.DisplayName = printable(o.newValue())
	case [2]string{"name", "givenname"}:
		p.GivenName = printable(o.newValue())
	case [2]string{"name", "familyname"}:
		p.FamilyName = printable(o.newValue())
	case [2]string{"name"}:
		parts, _ := parseObject(o.newValue())
		for name, to := range map[string]*string{"givenname": &p.GivenName, "familyname": &p.FamilyName} {
			if parts == nil || parts[name] != nil {
				*to = printable(parts[name])
			}
		}
	}
	if o.attribute == "emails" && !o.malformed {
		list := editEmails(slices.Clone(p.Emails), o)
		list = slices.DeleteFunc(list, func(e directory.Email) bool { return e.Value == "" })
		p.Emails = list[:min(len(list), directory.MaxEmails)]
	}
}

func printable(raw json.RawMessage) string {
	s, _ := parseText(raw)
	return jose.Printable(s)
}

// editEmails applies an operation to addresses. Those without a value are to be removed.
func editEmails(list []directory.Email, o operation) []directory.Email {
	if o.where.root == nil && o.sub == "" {
		if o.op != opAdd {
			list = nil
		}
		values := parseList(o.newValue())
		for _, raw := range values[:min(len(values), directory.MaxEmails)] {
			if e := editEmail(directory.Email{}, "", raw); !slices.Contains(list, e) {
				list = append(list, e)
			}
		}
		return list
	}
	found := false
	for i, e := range list {
		if o.where.matches(valuesOfEmail(e)) {
			list[i], found = editEmail(e, o.sub, o.newValue()), true
		}
	}
	if !found { // clients set emails[type eq "work"].value also if there is no such address
		kinds := append(o.where.allowed("type"), "")
		list = append(list, editEmail(directory.Email{Type: jose.Printable(kinds[0])}, o.sub, o.newValue()))
	}
	return list
}

// editEmail sets a sub-attribute of an address, or all if sub is empty.
func editEmail(e directory.Email, sub string, raw json.RawMessage) directory.Email {
	switch sub {
	case "value":
		e.Value = printable(raw)
	case "type":
		e.Type = printable(raw)
	case "primary":
		e.Primary, _ = parseBool(raw)
	case "":
		parts, _ := parseObject(raw)
		e.Value, e.Type = printable(parts["value"]), cmp.Or(printable(parts["type"]), e.Type)
		e.Primary, _ = parseBool(parts["primary"])
	}
	return e
}
