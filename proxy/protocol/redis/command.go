// SPDX-License-Identifier: Apache-2.0

package redis

// kind is what a command means for the state of its connection.
type kind uint8

const (
	unnamed   kind = iota // its name has not been read
	keepAlive             // PING
	ordinary
	blocking
	script
	multi
	endOfMulti
	streamRead  // blocking with the argument BLOCK
	client      // clientReply with the argument REPLY
	clientReply // replyOn, replyOff or replySkip with its argument
	replication
	subscription // this kind and all below change how the server replies
	monitor
	reset // this kind and all below are invalid with a further word
	replyOn
	replyOff
	replySkip
)

// isActivity reports whether sending a command is activity. A command that waits, or may yet turn out to, is not: a
// forgotten worker repeats it for ever. Its reply counts if it has data.
func (k kind) isActivity() bool {
	return k > keepAlive && k != blocking && k != streamRead
}

// needsWords reports whether the next word of a command can change its kind.
func (k kind) needsWords() bool {
	return k == unnamed || k == streamRead || k == client || k == clientReply || k >= reset
}

// with returns the kind of a command after its next word.
func (k kind) with(word []byte) kind {
	var buffer [maxWord + 1]byte
	lower := buffer[:copy(buffer[:], word)]
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] = c + 'a' - 'A'
		}
	}
	switch {
	case k == unnamed:
		return kindOf(lower)
	case k == streamRead && string(lower) == "block":
		return blocking
	case k == client && string(lower) == "reply":
		return clientReply
	case k == clientReply && string(lower) == "on":
		return replyOn
	case k == clientReply && string(lower) == "off":
		return replyOff
	case k == clientReply && string(lower) == "skip":
		return replySkip
	case k == client, k == clientReply, k >= reset, k == streamRead && string(lower) == "streams":
		return ordinary
	}
	return k
}

func kindOf(name []byte) kind {
	switch string(name) {
	case "ping":
		return keepAlive
	case "blpop", "brpop", "brpoplpush", "blmove", "blmpop", "bzpopmin", "bzpopmax", "bzmpop", "wait", "waitaof":
		return blocking
	case "eval", "evalsha", "eval_ro", "evalsha_ro", "fcall", "fcall_ro":
		return script
	case "subscribe", "psubscribe", "ssubscribe", "unsubscribe", "punsubscribe", "sunsubscribe":
		return subscription
	case "monitor":
		return monitor
	case "reset":
		return reset
	case "multi":
		return multi
	case "exec", "discard":
		return endOfMulti
	case "xread", "xreadgroup":
		return streamRead
	case "client":
		return client
	case "sync", "psync", "replconf":
		return replication
	}
	return ordinary
}
