// SPDX-License-Identifier: Apache-2.0

package roster

import (
	"cmp"
	"encoding/json"
	"time"
)

// ID identifies a member. An agent without a cluster has one, too.
type ID string

// ShortID is the number of digits of an ID that people see.
const ShortID = 8

// Short returns the part of an ID that people see.
func (id ID) Short() string { return string(id[:min(len(id), ShortID)]) }

// State is what this node knows about a member. The values are those of package gossip.
type State string

// States of members.
const (
	Alive   State = "alive"
	Suspect State = "suspect" // its link is down, as for a moment in each upgrade
	Down    State = "dead"
	Stopped State = "left" // in order
)

// Member is a node of the cluster at one moment.
type Member struct {
	ID    ID
	Name  string
	Addr  string // host:port
	State State
	Since time.Time // when this node saw the change to State

	meta string // most callers do not need it decoded
}

// MayAnswer reports whether a member is worth asking.
func (m Member) MayAnswer() bool { return m.State == Alive || m.State == Suspect }

// Meta is how a running member describes itself and its release to all others.
type Meta struct {
	Locks bool `json:"locks,omitempty"` // it knows locks, and the authentication after an end

	Name      string `json:"n"`
	Version   string `json:"v"`
	Authority bool   `json:"a,omitempty"`
}

// HasMeta is false for a member that has not answered since the start of this node.
func (m Member) HasMeta() bool { return m.meta != "" }

// Meta returns the zero value if the member has sent none, or one in an unknown format.
func (m Member) Meta() (decoded Meta) {
	_ = json.Unmarshal([]byte(m.meta), &decoded)
	return decoded
}

// Entry is a member as nodes store it, and as they name it to each other.
type Entry struct {
	ID   ID     `json:"id"`
	Name string `json:"name"`
	Addr string `json:"addr"`
	// Stopped is set for a member that was stopped in order. It still has its sessions, so kills must name it.
	Stopped bool `json:"stopped,omitempty"`
}

// Entries returns the entry of each member.
func Entries(members []Member) []Entry {
	list := make([]Entry, 0, len(members))
	for _, m := range members {
		list = append(list, Entry{ID: m.ID, Name: m.Name, Addr: m.Addr, Stopped: m.State == Stopped})
	}
	return list
}

// IDs returns the ID of each member as a plain string, which is what packages quorum and replication take.
func IDs(members []Member) (ids []string) {
	for _, m := range members {
		ids = append(ids, string(m.ID))
	}
	return ids
}

// Compare orders members by name, and namesakes by ID.
func Compare(a, b Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) }

// Tracking says where orders end the processes that people have started through SSH. All lists are sorted.
type Tracking struct {
	Nodes []Member // the members with a service that has the setting "processes"
	// Tracked and Untracked name the SSH services with and without it. Replicas that differ are in both.
	Tracked, Untracked []string
	OnConnectors       []string // those of Tracked whose hosts are behind connectors
	// Kubernetes names the services of Kubernetes clusters. No order ends a pod.
	Kubernetes []string
}
