// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"context"
)

// Topic names a kind of question that another package asks the other nodes. It has no line break. A released name
// must keep its meaning.
type Topic string

// Answerer answers a question of another node, in at most replication.MaxAnswer bytes.
type Answerer func(ctx context.Context, question []byte) ([]byte, error)

// AskTopic is like AskAboutOrder for Config.Topics. A node that does not know the topic counts as outdated.
func (n *Node) AskTopic(ctx context.Context, topic Topic, question []byte, which func(node string) bool,
	use func(node string, answer []byte) error) (silent, outdated []string) {
	return n.askEach(ctx, askTopic, append([]byte(topic+"\n"), question...), which, use)
}

func (n *Node) answerTopic(ctx context.Context, body []byte) ([]byte, error) {
	topic, question, _ := bytes.Cut(body, []byte("\n"))

	answer, known := n.cfg.Topics[Topic(topic)]
	if !known {
		return nil, errUnknownRequest
	}
	return answer(ctx, question)
}
