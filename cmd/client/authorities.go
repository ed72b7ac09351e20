// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/curfew-proxy/curfew/agent/api"
)

// keepAuthorities writes CAFile, which psql and other programs need to check the agent. It only logs a failure, because curfew connect
// works without the file.
func (a *Agent) keepAuthorities(ctx context.Context) {
	pem, err := a.authorities(ctx)
	if err := a.followRenewal(ctx, pem); err != nil {
		fmt.Fprintf(a.log, "The authorities of the agent's certificate were not stored: %v.\n", err)
	}
	if err == nil {
		err = a.Store.write(CAFile, pem)
	}
	if err == nil {
		return
	}
	if rmErr := os.Remove(a.Store.Path(CAFile)); rmErr != nil && !errors.Is(rmErr, fs.ErrNotExist) {
		err = errors.Join(err, rmErr) // it may be that of an earlier certificate
	}
	fmt.Fprintf(a.log, "There is no %s for psql and other programs: %v.\n", CAFile, err)
}

// authorities returns the authorities that issued the agent's certificate, up to the root, in PEM. They come from the agent if it is
// trusted by its fingerprint, and otherwise from this system.
func (a *Agent) authorities(ctx context.Context) ([]byte, error) {
	if a.Trust.Pin != nil {
		info, err := a.via(func(*clusterView) []Address { return []Address{a.Address} }).Info(ctx)
		if err == nil && info.CA == "" {
			err = &api.Error{Code: api.CodeNotFound, Message: "the agent does not know the root authority of its certificate; ask the operator to append the root to the file in tls.certificate"}
		}
		return []byte(info.CA), err
	}
	shown, err := probe(ctx, a.Address)
	if err != nil {
		return nil, err
	}
	chain, err := verifyByName(a.Address, a.roots, shown)
	if err != nil {
		return nil, err
	}
	return encodeCerts(chain[min(1, len(chain)-1):]), nil // a self-signed certificate is its own authority
}
