// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"bufio"
	"bytes"
	"compress/zlib"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// startKubelet starts a stand-in, and returns its port. Its pod runs commands on this host, logs five lines a second,
// and echoes on each port.
func startKubelet(t testing.TB) int {
	mux := http.NewServeMux()
	mux.HandleFunc("/containerLogs/", serveLogs)
	mux.HandleFunc("/exec/", func(w http.ResponseWriter, r *http.Request) { serveExec(t.Context(), w, r) })
	mux.HandleFunc("/portForward/", servePortForward)

	server := httptest.NewTLSServer(mux)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.Listener.Addr().(*net.TCPAddr).Port
}

func serveLogs(w http.ResponseWriter, r *http.Request) {
	for n := 1; ; n++ {
		fmt.Fprintln(w, "line", n)
		if r.FormValue("follow") != "true" || http.NewResponseController(w).Flush() != nil {
			return
		}

		select {
		case <-r.Context().Done():
			return
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// A command that names slowFile has an output of slowRate bytes a second.
const (
	slowFile = "slow-file"
	slowRate = 100_000
)

type slowWriter struct{ io.Writer }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / slowRate)
	return w.Writer.Write(p)
}

// serveExec relies on the order in which clients open their streams.
func serveExec(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	s := acceptSPDY(w, "v4.channel.k8s.io")
	defer s.conn.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		s.read()
		cancel()
	}()

	args := r.URL.Query()["command"]
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	streams := map[string]*stream{}
	for _, name := range []string{"status", "input", "output", "error"} {
		if name != "status" && r.FormValue(name) != "1" {
			continue
		}
		if streams[name] = <-s.opened; streams[name] == nil {
			return
		}
	}

	cmd.Stdout = streams["output"]
	cmd.Stderr = streams["error"]
	if strings.Contains(r.URL.RawQuery, slowFile) {
		cmd.Stdout = slowWriter{streams["output"]}
	}
	if input := streams["input"]; input != nil {
		pipe, _ := cmd.StdinPipe() // fails only after the start
		go func() {
			_, _ = io.Copy(pipe, input)
			pipe.Close()
			_, _ = io.Copy(io.Discard, input)
		}()
	}

	status := `{"status": "Success"}`
	if err := cmd.Run(); err != nil {
		status = fmt.Sprintf(`{"status": "Failure", "message": %q}`, err)
	}
	_, _ = io.WriteString(streams["status"], status)
	for _, each := range streams {
		each.end()
	}
	<-ctx.Done()
}

// servePortForward gets two streams for each connection: one for errors, and then one for data.
func servePortForward(w http.ResponseWriter, _ *http.Request) {
	s := acceptSPDY(w, "portforward.k8s.io")
	defer s.conn.Close()
	go s.read()

	for failure := range s.opened {
		data := <-s.opened
		if data == nil {
			return
		}

		go func() {
			_, _ = io.Copy(data, data)
			data.end()
			failure.end()
		}()
	}
}

// spdy is the server's side of SPDY 3.1, as far as Kubernetes uses it. It reads no header block.
type spdy struct {
	conn   net.Conn
	input  *bufio.Reader
	opened chan *stream // closed at the end of the connection

	writing sync.Mutex
}

// The first words of control frames.
const (
	synStream = 0x80030001
	synReply  = 0x80030002
	ping      = 0x80030006
	control   = 0x80000000
)

const flagFin = 1

func acceptSPDY(w http.ResponseWriter, protocol string) *spdy {
	conn, buffered, _ := http.NewResponseController(w).Hijack() // HTTP/1.1 allows it
	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"+
		"X-Stream-Protocol-Version: %s\r\n\r\n", protocol)
	return &spdy{conn: conn, input: buffered.Reader, opened: make(chan *stream, 16)}
}

// read serves frames until the connection ends.
func (s *spdy) read() {
	inputs := map[uint32]*io.PipeWriter{}
	defer func() {
		close(s.opened)
		for _, input := range inputs {
			input.Close()
		}
	}()

	var block bytes.Buffer
	headers := zlib.NewWriter(&block)
	var body []byte
	for {
		var head struct{ First, FlagsAndLength uint32 }
		if binary.Read(s.input, binary.BigEndian, &head) != nil {
			return
		}
		body = append(body[:0], make([]byte, head.FlagsAndLength&0xffffff)...)
		if _, err := io.ReadFull(s.input, body); err != nil {
			return
		}

		switch {
		case head.First == ping:
			_ = s.send(ping, 0, body)

		case head.First == synStream:
			id := binary.BigEndian.Uint32(body)
			block.Reset()
			block.Write(body[:4])
			_, _ = headers.Write(make([]byte, 4)) // no headers
			_ = headers.Flush()
			_ = s.send(synReply, 0, block.Bytes())

			reader, writer := io.Pipe()
			inputs[id] = writer
			s.opened <- &stream{reader, s, id}

		case head.First&control == 0 && inputs[head.First] != nil:
			if len(body) > 0 {
				_, _ = inputs[head.First].Write(body)
			}
			if head.FlagsAndLength>>24&flagFin != 0 {
				inputs[head.First].Close()
			}
		}
	}
}

func (s *spdy) send(first, flags uint32, body []byte) error {
	frame := binary.BigEndian.AppendUint32(make([]byte, 0, 8+len(body)), first)
	frame = binary.BigEndian.AppendUint32(frame, flags<<24|uint32(len(body)))

	s.writing.Lock()
	defer s.writing.Unlock()
	_, err := s.conn.Write(append(frame, body...))
	return err
}

type stream struct {
	io.Reader
	spdy *spdy
	id   uint32
}

func (s *stream) Write(p []byte) (int, error) { return len(p), s.spdy.send(s.id, 0, p) }

func (s *stream) end() { _ = s.spdy.send(s.id, flagFin, nil) }
