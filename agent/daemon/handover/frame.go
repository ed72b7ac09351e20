// SPDX-License-Identifier: Apache-2.0

//go:build linux

package handover

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	headerLen = 13 // kind(1), ID(8), length of the body(4); big-endian
	maxFiles  = 2
)

// frame is a message on a link. Each body is a whole gob stream, so that another process can go on with the link.
type frame struct {
	kind  kind
	id    uint64 // of a call and its replies; zero otherwise
	body  []byte
	files []int // descriptors; whoever has the frame must close them
}

// newFrame encodes a value, which may be nil. The frame gets its own descriptors of the sockets.
func newFrame(k kind, id uint64, value any, sockets ...syscall.Conn) (*frame, error) {
	f := &frame{kind: k, id: id}
	if value != nil {
		var body bytes.Buffer
		if err := gob.NewEncoder(&body).Encode(value); err != nil {
			return nil, fmt.Errorf("encode message %d: %w", k, err)
		}
		f.body = body.Bytes()
	}
	for _, s := range sockets {
		fd, err := dup(s)
		if err != nil {
			f.close()
			return nil, err
		}
		f.files = append(f.files, fd)
	}
	return f, nil
}

func dup(s syscall.Conn) (fd int, err error) {
	raw, err := s.SyscallConn()
	if err != nil {
		return 0, err
	}
	if err := raw.Control(func(old uintptr) { fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) }); err != nil {
		return 0, err
	}
	return fd, os.NewSyscallError("fcntl", err)
}

func (f *frame) decode(into any) error {
	if into == nil {
		return nil
	}
	if err := gob.NewDecoder(bytes.NewReader(f.body)).Decode(into); err != nil {
		return fmt.Errorf("message %d: %w", f.kind, err)
	}
	return nil
}

func (f *frame) close() {
	for _, fd := range f.files {
		_ = unix.Close(fd) // others have written to it
	}
	f.files = nil
}

// socket takes the next descriptor from a frame. Open is net.FileConn or net.FileListener.
func socket[T, I any](f *frame, open func(*os.File) (I, error)) (s T, err error) {
	if len(f.files) == 0 {
		return s, errors.New("a socket didn't arrive: are there too many open files?")
	}
	file := os.NewFile(uintptr(f.files[0]), "socket")
	f.files = f.files[1:]
	defer file.Close() // open makes its own
	opened, err := open(file)
	if err != nil {
		return s, err
	}
	s, ok := any(opened).(T)
	if !ok {
		return s, errors.Join(fmt.Errorf("received a %T, expected a %T", opened, s), any(opened).(io.Closer).Close())
	}
	return s, nil
}

func (f *frame) write(conn *net.UnixConn) error {
	defer f.close()
	b := binary.BigEndian.AppendUint64(append(make([]byte, 0, headerLen+len(f.body)), byte(f.kind)), f.id)
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(f.body))), f.body...)
	var rights []byte
	if len(f.files) > 0 {
		rights = unix.UnixRights(f.files...)
	}
	n, _, err := conn.WriteMsgUnix(b, rights, nil)
	if err == nil && n < len(b) {
		_, err = conn.Write(b[n:])
	}
	return err
}

// beginFrame waits for the first bytes of a frame, which have its descriptors. After an error it has read nothing.
func beginFrame(conn *net.UnixConn) (f *frame, start []byte, err error) {
	header, rights := make([]byte, headerLen), make([]byte, unix.CmsgSpace(4*maxFiles))
	n, rightsLen, _, _, err := conn.ReadMsgUnix(header, rights)
	if err != nil {
		return nil, nil, err
	}
	f = &frame{}
	list, _ := unix.ParseSocketControlMessage(rights[:rightsLen]) // the kernel has written them
	for i := range list {
		fds, _ := unix.ParseUnixRights(&list[i]) // nil for other kinds
		f.files = append(f.files, fds...)
	}
	return f, header[:n], nil
}

// finish reads the rest of a frame, and not a byte more.
func (f *frame) finish(conn *net.UnixConn, start []byte, maxBody uint32) error {
	header := start[:headerLen]
	if _, err := io.ReadFull(conn, header[len(start):]); err != nil {
		return err
	}
	f.kind, f.id = kind(header[0]), binary.BigEndian.Uint64(header[1:])
	size := binary.BigEndian.Uint32(header[9:])
	if size > maxBody {
		return fmt.Errorf("message %d has %d bytes: the limit is %d", f.kind, size, maxBody)
	}
	f.body = make([]byte, size)
	_, err := io.ReadFull(conn, f.body)
	return err
}
