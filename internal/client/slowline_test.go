// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/curfew-proxy/curfew/agent/control"
)

// slowAgent answers with 2 MB in one chunk, and pauses after each 10 kB.
func slowAgent(t *testing.T, pause time.Duration) *Agent {
	const parts, size = 200, 10_000
	answer := func(c net.Conn) {
		defer c.Close()
		_, _ = http.ReadRequest(bufio.NewReader(c))
		fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n{", parts*size+2)
		for range parts {
			fmt.Fprint(c, strings.Repeat(" ", size))
			select {
			case <-time.After(pause):
			case <-t.Context().Done():
				return
			}
		}
		fmt.Fprint(c, "}\r\n0\r\n\r\n")
	}

	a := newAgent(addressOf("127.0.0.1:1"), Trust{}, nil, nil, nil)
	a.http.Transport = &http.Transport{DialTLSContext: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go answer(far)
		return near, nil
	}}
	return a
}

func TestRequestsEndOnlyWhenNothingMoves(t *testing.T) {
	for name, ask := range map[string]func(context.Context, *Agent) error{
		"of a user": func(ctx context.Context, a *Agent) error {
			_, err := a.Info(ctx)
			return err
		},
		"with less patience": func(ctx context.Context, a *Agent) error {
			_, err := a.clusterID(ctx)
			return err
		},
		"of an operator": func(ctx context.Context, a *Agent) error {
			_, err := control.NewRemoteClient(a.Address.String(), a.http.Transport).Status(ctx)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if err := ask(t.Context(), slowAgent(t, 200*time.Millisecond)); err != nil {
					t.Errorf("at 50 kB/s: %v", err)
				}

				began := time.Now()
				err := ask(t.Context(), slowAgent(t, time.Hour))
				if !strings.Contains(fmt.Sprint(err), "deadline exceeded") || time.Since(began) > answerTimeout {
					t.Errorf("after %v of silence: %v", time.Since(began), err)
				}
			})
		})
	}
}
