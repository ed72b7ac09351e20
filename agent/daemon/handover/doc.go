// SPDX-License-Identifier: Apache-2.0

// Package handover moves the sessions of a running proxy process to a new one, while connections stay where they are.
// The old process then only relays. It asks the new one about everything, and the new one has a stand-in for each of
// its connections, through which it ends them.
//
//	old process                                    new process
//	Offer: greeting, listeners, the table  ----->  Meet, CopyTable; all that can fail
//	       holds back requests             <-----  AwaitCommit
//	------------------------- the privileged process commits -------------------------
//	Release: its parts have stopped        ----->  opens the session file
//	Complete: holds back connections       <-----  TakeOver
//	       changes, entries, connections   ----->
//	Relay                                  <---->  Run
//
// Until Complete, the old process accepts connections and keeps deadlines. At the next upgrade the new process passes
// its links on, so each old process talks to the newest one.
//
//	switch.go, door.go       lead calls and HTTP requests to this process or to the new one
//	give.go, successor.go    the old process
//	take.go, relay.go        the new process
//	standin.go, answers.go   its stand-ins, and its answers to old processes
//	spare.go                 lends them the connections of connectors
//	link.go, messages.go     what they send each other; see enforcer.HandoverVersion
package handover
