// SPDX-License-Identifier: Apache-2.0

// Package handover moves sessions from a running proxy process to a new one, while connections stay where they are.
// After that, the old process only relays and defers every decision to the new one. The new process holds a stand-in
// for each old connection, which it uses to close that connection.
//
//	old process                                    new process
//	Offer: greeting, listeners, the table  ----->  Meet, CopyTable; everything that can fail
//	       holds back requests             <-----  AwaitCommit
//	------------------------- the privileged process commits -------------------------
//	Release: its components stopped        ----->  opens the session file
//	Complete: holds back connections       <-----  TakeOver
//	       changes, entries, connections   ----->
//	Relay                                  <---->  Run
//
// Until Complete, the old process keeps accepting connections and enforcing deadlines. At the next upgrade, the new
// process passes its links on, so every old process talks to the newest one.
//
//	switch.go, door.go       route calls and HTTP requests to this process or to the new one
//	give.go, successor.go    the old process
//	take.go, relay.go        the new process
//	standin.go, answers.go   its stand-ins, and its responses to old processes
//	spare.go                 lends connector connections to old processes
//	link.go, messages.go     what the processes send each other; see enforcer.HandoverVersion
package handover
