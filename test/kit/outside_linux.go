// SPDX-License-Identifier: Apache-2.0

package kit

import (
	"os"

	"github.com/curfew-proxy/curfew/internal/demo/network"
)

// Outside calls fn on the host that called Isolate, which may have internet access. Only the network changes: fn
// keeps the private mounts and the refusal of tracing programs. The rules of network.Host.Do apply.
func Outside(fn func() error) error {
	path := os.Getenv(isolatedVar)
	if path == "" {
		return fn()
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	outside := &network.Host{File: file}
	defer outside.Close()

	if outside.Do(func() error { return nil }) != nil { // root of a user namespace cannot go back
		return fn()
	}
	return outside.Do(fn)
}
