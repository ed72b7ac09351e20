// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
)

// upPortFile takes the place of upSocket on Windows, where not every version has Unix sockets, and in a home directory
// that cannot have one. It holds an upPort. The format's version is in the name, so other versions leave it alone.
const upPortFile = "up-port.v1.json"

// upPort is a port on 127.0.0.1 where `curfew up` answers requests. Other users can connect to it, and can listen on it
// after a crash. So both sides prove with TLS that they have read the key, which is new for each run.
type upPort struct {
	Port        int    `json:"port"`
	Certificate []byte `json:"certificate"` // DER
	Key         []byte `json:"key"`         // PKCS #8
}

// listenPrivate returns a listener that only this user can talk to, with dialPrivate. The caller must have upLock.
func listenPrivate(home string) (net.Listener, error) {
	if runtime.GOOS != "windows" {
		// This fails if the path has more than about 100 bytes, and on some network file systems.
		if l, err := net.Listen("unix", filepath.Join(home, upSocket)); err == nil {
			return l, nil
		}
	}
	return listenUpPort(filepath.Join(home, upPortFile))
}

// dialPrivate connects to the listener of listenPrivate.
func dialPrivate(ctx context.Context, home string) (net.Conn, error) {
	// Also on Windows, where an older `curfew up` may still run.
	if conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(home, upSocket)); err == nil {
		return conn, nil
	}
	content, err := os.ReadFile(filepath.Join(home, upPortFile))
	if err != nil {
		return nil, err
	}
	var port upPort
	if err := json.Unmarshal(content, &port); err != nil {
		return nil, err
	}
	private, err := x509.ParsePKCS8PrivateKey(port.Key)
	if err != nil {
		return nil, err
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: upTimeout},
		Config: sameKeyConfig(tls.Certificate{Certificate: [][]byte{port.Certificate}, PrivateKey: private})}
	return dialer.DialContext(ctx, "tcp", fmt.Sprint("127.0.0.1:", port.Port))
}

// listenUpPort opens a free port, and describes it in the file at path.
func listenUpPort(path string) (net.Listener, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key.private)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	l, err := listenLocal(0)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(upPort{Port: l.Addr().(*net.TCPAddr).Port, Certificate: key.cert.Raw, Key: private})
	if err == nil {
		err = writeFile(path, content)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return upPortListener{tls.NewListener(l, sameKeyConfig(key.Certificate())), path}, nil
}

// upPortListener removes its file when it is closed, like the listener of a Unix socket.
type upPortListener struct {
	net.Listener
	path string
}

func (l upPortListener) Close() error { return errors.Join(os.Remove(l.path), l.Listener.Close()) }

// sameKeyConfig returns the configuration of a client or server that accepts only a peer with its own certificate.
func sameKeyConfig(own tls.Certificate) *tls.Config {
	return &tls.Config{
		Certificates:       []tls.Certificate{own},
		MinVersion:         tls.VersionTLS13,
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true, // VerifyConnection checks the peer
		VerifyConnection: func(s tls.ConnectionState) error {
			if !bytes.Equal(s.PeerCertificates[0].Raw, own.Certificate[0]) {
				return errors.New("the peer does not have the key in " + upPortFile)
			}
			return nil
		},
	}
}
