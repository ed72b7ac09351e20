// SPDX-License-Identifier: Apache-2.0

package scim

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/curfew-proxy/curfew/agent/kill/scim/directory"
	"github.com/curfew-proxy/curfew/internal/session"
)

// The agent stores the names of groups, but not their members: the provider's tokens decide who is in a group.

// groupChange is what a request says about a group.
type groupChange struct {
	name, externalID string   // empty: it stays
	added, removed   []string // the IDs of members
	removesOthers    bool     // everybody who is not in added
	delete           bool
	badName          error
}

// removes reports whether the change can take somebody out of the group.
func (c *groupChange) removes() bool { return c.removesOthers || len(c.removed) > 0 }

// parseGroup reads the body of a POST or PUT.
func parseGroup(body []byte) (*groupChange, error) {
	ops, err := operationsOf(opReplace, body)
	if err != nil {
		return nil, err
	}
	return groupChangeOf(ops)
}

func parseGroupPatch(body []byte) (*groupChange, error) {
	ops, err := parsePatch(body)
	if err != nil {
		return nil, err
	}
	return groupChangeOf(ops)
}

// groupChangeOf sums up operations. No bad name stops a removal: the group then keeps its name.
func groupChangeOf(ops []operation) (*groupChange, error) {
	c := &groupChange{}
	for _, o := range ops {
		if o.unreadable != nil { // it may be about members
			return nil, o.unreadable
		}

		var nameErr error
		switch o.attribute {
		case "displayname":
			c.name, nameErr = parseName("displayName", o.newValue())
		case "externalid":
			c.externalID, nameErr = parseName("externalId", o.newValue())
		case "members":
			if err := c.editMembers(&o); err != nil {
				return nil, err
			}
		}
		c.badName = cmp.Or(c.badName, nameErr)
	}

	if c.badName != nil && !c.removes() {
		return nil, c.badName
	}
	return c, nil
}

// editMembers notes an operation on members.
func (c *groupChange) editMembers(o *operation) error {
	if o.malformed {
		return badRequest("invalidPath", "the members path doesn't conform to RFC 7644, section 3.5.2")
	}
	ids, err := parseReferences(o.value)
	selected := o.where.allowed("value")
	switch {
	case err != nil:
		return err
	case o.op == opAdd:
		c.added = append(c.added, ids...)
	case o.op == opRemove && len(ids)+len(selected) > 0:
		c.removed = append(append(c.removed, ids...), selected...)
	case len(selected) > 0:
		c.added, c.removed = append(c.added, ids...), append(c.removed, selected...)
	case o.op == opRemove:
		c.added, c.removesOthers = nil, true
	case !isNull(o.value):
		c.added, c.removesOthers = ids, true
	}
	return nil
}

// parseReferences returns the IDs in a list of objects with a value. It skips blank ones, unless the list has no other:
// an empty list can mean all members.
func parseReferences(raw json.RawMessage) (ids []string, _ error) {
	list := parseList(raw)
	for _, one := range list {
		o, err := parseObject(one)
		if err != nil {
			return nil, err
		}

		id, ok := parseText(o["value"])
		if !ok {
			return nil, badRequest("invalidValue", "a group member's value must be one UTF-8 string")
		}
		if !session.IsBlank(id) {
			ids = append(ids, id)
		}
	}

	if len(list) > 0 && len(ids) == 0 {
		return nil, badRequest("invalidValue", "a group member's value is null or blank")
	}
	return ids, nil
}

func (p *Provisioner) createGroup(req *http.Request) (int, any, error) {
	c, err := read(req, parseGroup)
	switch {
	case err != nil:
		return 0, nil, err
	case c.badName != nil:
		return 0, nil, c.badName
	case c.name == "":
		return 0, nil, badRequest("invalidValue", "displayName is missing")
	}
	if err := p.records.CatchUp(req.Context(), p.Name); err != nil {
		return 0, nil, err
	}

	g := directory.Record{Key: p.key(directory.Group, ""), Name: c.name, ExternalID: c.externalID}
	release, err := p.claimGroupID(req.Context(), &g)
	if err != nil {
		return 0, nil, err
	}
	defer release()
	c.removesOthers = false // the group may be old at the provider, and its members may come in later requests
	g, err = p.applyToGroup(req.Context(), g, c)
	return http.StatusCreated, p.describe(req, &g), err
}

// claimGroupID is claimID, but a group that was deleted under the same names gets its ID back.
func (p *Provisioner) claimGroupID(ctx context.Context, g *directory.Record) (release func(), err error) {
	for _, o := range p.records.Find(p.Name, g.Kind, directory.Name, g.Name) {
		if o.Deleted && o.ExternalID == g.ExternalID && p.namesake(g) == nil {
			g.Key = o.Key
			return p.acquire(ctx, g.Key)
		}
	}
	return p.claimID(ctx, g, false)
}

func (p *Provisioner) changeGroup(parse func([]byte) (*groupChange, error)) handler {
	return func(req *http.Request) (int, any, error) {
		c, err := read(req, parse)
		if err != nil {
			return 0, nil, err
		}
		g, err := p.updateGroup(req, c)
		return http.StatusOK, p.describe(req, &g), err
	}
}

func (p *Provisioner) deleteGroup(req *http.Request) (int, any, error) {
	_, err := p.updateGroup(req, &groupChange{removesOthers: true, delete: true})
	return http.StatusNoContent, nil, err
}

// updateGroup also works at a node that is behind, so that a removal takes effect. The client then gets 503.
func (p *Provisioner) updateGroup(req *http.Request, c *groupChange) (directory.Record, error) {
	ctx, k := req.Context(), p.key(directory.Group, req.PathValue("id"))
	release, err := p.acquire(ctx, k)
	if err != nil {
		return directory.Record{}, err
	}
	defer release()
	behind := p.records.CatchUp(ctx, p.Name)
	g, err := p.lookUp(k)
	if err != nil {
		return g, cmp.Or(behind, err)
	}
	if behind != nil {
		return g, errors.Join(behind, p.membersChanged(ctx, &g, c))
	}
	return p.applyToGroup(ctx, g, c)
}

// applyToGroup checks sessions again, and then stores the group. So the client can repeat a request that has failed.
func (p *Provisioner) applyToGroup(ctx context.Context, g directory.Record, c *groupChange) (directory.Record, error) {
	old := g
	g.Name, g.ExternalID, g.Deleted = cmp.Or(c.name, g.Name), cmp.Or(c.externalID, g.ExternalID), c.delete
	if old.Name != g.Name {
		g.Former = append(slices.Clip(g.Former), directory.Former{Attribute: directory.Name, Value: old.Name})
	}
	if err := p.membersChanged(ctx, &g, c); err != nil {
		return g, err
	}
	return p.records.Put(ctx, g)
}
