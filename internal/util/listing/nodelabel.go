// SPDX-License-Identifier: Apache-2.0

package listing

import "fmt"

// NodeLabels returns a label for each node: its name, with the beginning of its ID if another node has that name too.
func NodeLabels[Node any](nodes []Node, identify func(Node) (name, id string)) []string {
	uses := map[string]int{}
	for _, node := range nodes {
		name, _ := identify(node)
		uses[name]++
	}

	labels := make([]string, len(nodes))
	for i, node := range nodes {
		name, id := identify(node)
		labels[i] = name
		if uses[name] > 1 && id != "" {
			labels[i] = fmt.Sprintf("%s (%.8s)", name, id)
		}
	}
	return labels
}
