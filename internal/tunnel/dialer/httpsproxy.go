// SPDX-License-Identifier: Apache-2.0

package dialer

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"

	"golang.org/x/net/http/httpproxy"
	"golang.org/x/net/proxy"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/internal/net/proxyenv"
)

// proxyPorts has the default port of each kind of proxy that the client can use.
var proxyPorts = map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}

// maxProxyAnswer is the maximum length of the answer to CONNECT.
const maxProxyAnswer = 64 << 10

var errProxyCredentials = errors.New("it requires a valid username and password (status 407)")

// proxyFor returns the proxy that HTTPS_PROXY and NO_PROXY choose for a host:port, or nil for a direct connection.
func proxyFor(address string) (*url.URL, error) {
	env, target := httpproxy.FromEnvironment(), &url.URL{Scheme: "https", Host: address}
	// httpproxy ignores a value that it cannot parse. A valid stand-in tells that case from a match of NO_PROXY.
	standIn := httpproxy.Config{HTTPSProxy: "proxy.invalid", NoProxy: env.NoProxy}
	if via, _ := standIn.ProxyFunc()(target); via == nil || env.HTTPSProxy == "" {
		return nil, nil
	}
	via, err := env.ProxyFunc()(target)
	parsed := err == nil && via != nil && !proxyenv.Misread(env.HTTPSProxy)
	if !parsed || proxyPorts[via.Scheme] == "" || via.Hostname() == "" || len(via.Path) > 1 {
		return nil, &api.Error{Code: api.CodeUnreachable, // without the value, which can have a password
			Message: "HTTPS_PROXY or https_proxy is not a valid http, https, or socks5 proxy URL",
			Hint:    "use http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, and percent-encode the password"}
	}
	via.Host = net.JoinHostPort(via.Hostname(), cmp.Or(via.Port(), proxyPorts[via.Scheme]))
	return via, nil
}

// dialProxy connects to a host:port through a proxy, which also resolves the name.
func dialProxy(ctx context.Context, via *url.URL, address string) (net.Conn, error) {
	var dialer proxy.ContextDialer = new(net.Dialer)
	switch via.Scheme {
	case "https":
		dialer = new(tls.Dialer)
	case "socks5", "socks5h":
		return dialSOCKS(ctx, via, address)
	}
	conn, err := dialer.DialContext(ctx, "tcp", via.Host)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	err = requestConnect(conn, via.User, address)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close() // the first error matters
		return nil, err
	}
	return conn, nil
}

// requestConnect asks an HTTP proxy for a tunnel (RFC 9110, section 9.3.6). User may be nil.
func requestConnect(conn net.Conn, user *url.Userinfo, address string) error {
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Host: address}, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := req.Write(conn); err != nil {
		return fmt.Errorf("send CONNECT: %w", err)
	}
	// The buffer takes no bytes of the tunnel, because a TLS server waits for the client.
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProxyAnswer)), req)
	switch {
	case err != nil:
		return fmt.Errorf("read CONNECT response: %w", err)
	case resp.StatusCode == http.StatusProxyAuthRequired:
		return errProxyCredentials
	case resp.StatusCode/100 != 2:
		return fmt.Errorf("it responded with %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}

// proxyFailed returns the error for the user about a connection through a proxy. It leaves out the credentials.
func proxyFailed(via *url.URL, address string, err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok { // such as a changed key
		return e
	}
	host, _, _ := net.SplitHostPort(address)
	hint := "if this computer can reach the agent without the proxy, add " + host + " to NO_PROXY"
	if errors.Is(err, errProxyCredentials) {
		hint = "set HTTPS_PROXY to " + via.Scheme + "://USER:PASSWORD@" + via.Host
	}
	return &api.Error{Code: api.CodeUnreachable, Cause: err, Hint: hint,
		Message: fmt.Sprintf("can't connect to %s through the proxy %s (HTTPS_PROXY): %v", address, via.Host, err)}
}

// dialSOCKS returns the socket itself. Package proxy would hide it, and with it its options.
func dialSOCKS(ctx context.Context, via *url.URL, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", via.Host)
	if err != nil {
		return nil, err
	}
	socks, err := proxy.FromURL(via, dialled{conn})
	if err == nil {
		_, err = socks.(proxy.ContextDialer).DialContext(ctx, "tcp", address)
	}
	if err != nil {
		_ = conn.Close() // the first error matters
		return nil, err
	}
	return conn, nil
}

// dialled is a proxy.Dialer for a connection that is open already.
type dialled struct{ conn net.Conn }

func (d dialled) Dial(_, _ string) (net.Conn, error) { return d.conn, nil }
