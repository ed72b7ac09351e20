// SPDX-License-Identifier: Apache-2.0

// Package roster identifies the members of a cluster. A member is its ID. Its name is for people, and is not unique: a
// host that is set up again joins under its old name, while its old ID is still a member.
package roster

import (
	"cmp"
	"context"
)

// ID identifies a member. An agent without a cluster has one, too.
type ID string

// Member is a node of the cluster.
type Member struct {
	ID   ID
	Name string
}

// Compare orders members by name, and namesakes by ID.
func Compare(a, b Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) }

// Names returns the name of each member.
func Names(members []Member) (names []string) {
	for _, m := range members {
		names = append(names, m.Name)
	}
	return names
}

// Ask sends a question to the other members that which selects, except stopped ones. It calls use for one answer at a
// time. It returns the members without a usable answer, and those whose release does not know the question.
type Ask func(ctx context.Context, question []byte, which func(Member) bool,
	use func(from Member, answer []byte) error) (silent, outdated []Member)

// Cluster is what orders and drills need of the members.
type Cluster struct {
	// AskAboutOrder and AskTopic are the methods of cluster.Node with these names.
	AskAboutOrder Ask
	AskTopic      func(topic string) Ask
	// Leftovers returns what each stopped member has published about its statements.
	Leftovers func() map[Member][]byte
}
