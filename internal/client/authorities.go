// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/curfew-proxy/curfew/agent/api"
)

// keepAuthorities brings the trust up to date, and writes CAFile, which psql and other programs need to check the
// agent. It only logs a failure, because curfew connect works without the file.
func (a *Agent) keepAuthorities(ctx context.Context) {
	err := a.updateTrust(ctx)
	if errors.Is(err, errNoRoot) {
		if rmErr := os.Remove(a.Store.Path(CAFile)); rmErr != nil && !errors.Is(rmErr, fs.ErrNotExist) {
			err = errors.Join(err, rmErr) // it may be that of an earlier certificate
		}
		fmt.Fprintf(a.log, "No %s is available for psql and other programs: %v.\n", CAFile, err)
	} else if err != nil {
		fmt.Fprintf(a.log, "Couldn't update %s for psql and other programs: %v.\n", CAFile, err)
	}
}

var errNoRoot = errors.New("the agent doesn't have the root CA for its certificate; " +
	"ask your administrator to append the root to the tls.certificate file")

// updateTrust is keepAuthorities with an error.
func (a *Agent) updateTrust(ctx context.Context) error {
	info, chain, err := askUnchecked(ctx, a.Address)
	if err != nil {
		return err
	}
	if err := a.verify(ctx, a.Address, chain); err != nil {
		return err
	}

	k, err := a.Store.loadAgent()
	if err != nil {
		return err
	}
	t := k.Trust
	if err := t.verify(a.Address, a.roots, chain); err != nil { // another process may have changed it
		return err
	}

	if t.Previous != nil {
		if next, _ := t.successor(a.Address, a.roots, chain, info); next.Previous == nil { // all nodes have changed
			return a.handOver(next, chain)
		}

		present := t
		present.Previous = nil
		if present.verify(a.Address, a.roots, chain) != nil { // this node has not changed yet
			return nil
		}
	}

	if t.Pin == nil {
		bundle, err := systemAuthorities(a.Address, a.roots, chain)
		if err != nil {
			return err
		}
		return a.Store.write(CAFile, bundle)
	}
	if root := api.ClusterRoot(chain); root != nil { // each member has such a certificate, so info vouches for nothing
		return a.Store.write(CAFile, encodeCerts([]*x509.Certificate{root}))
	}

	k.Trust = t.renewed(a.Address, chain, info)
	if err := a.Store.writeJSON(agentFile, k); err != nil {
		return err
	}
	if k.Trust.Previous != nil { // the file has the authorities of both
		return nil
	}

	if info.CA == "" {
		return errNoRoot
	}
	return a.Store.write(CAFile, []byte(info.CA))
}

// systemAuthorities returns the authorities by which this system trusts a chain, up to the root, in PEM.
func systemAuthorities(addr Address, roots *x509.CertPool, shown []*x509.Certificate) ([]byte, error) {
	chain, err := verifyByName(addr, roots, shown)
	if err != nil {
		return nil, err
	}
	return encodeCerts(chain[min(1, len(chain)-1):]), nil // a self-signed certificate is its own authority
}
