// SPDX-License-Identifier: Apache-2.0

//go:build linux

package firstrelease

import (
	"crypto/tls"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// GatewayCertificate returns the certificate that a single agent of the first release made for itself, or nil. It never
// returns that of a cluster: all nodes had its key, also the removed ones.
func GatewayCertificate(state string) (*tls.Certificate, error) {
	key := filepath.Join(state, keyFile)
	clusters, _ := fs.Glob(os.DirFS(state), clusterDir+"*/trust.json") // also renamed ones; the pattern is valid
	if !exists(key) || len(clusters) > 0 {
		return nil, nil
	}
	cert, err := tls.LoadX509KeyPair(filepath.Join(state, certFile), key)
	if err != nil {
		return nil, fmt.Errorf("the main port's certificate: %w; restore %s and %s, or delete both, "+
			"in which case users will have to confirm a new fingerprint", err, certFile, key)
	}
	return &cert, nil
}

// CheckNewCluster returns an error if the node was in a cluster of the first release. Its nodes shared their keys, so an
// administrator must form the cluster again.
func CheckNewCluster(state string) error {
	if !exists(filepath.Join(state, clusterDir, "trust.json")) {
		return nil
	}
	return fmt.Errorf("this node was in a cluster of the first release (2026-11-24), "+
		"in which all nodes shared the same keys. Stop all nodes, and delete %[2]s on each one. "+
		"On the node that stopped last, run: mv %[1]s %[1]s.old; "+
		"then start it and create the cluster with `curfew cluster init`. "+
		"Start the others with --join and a token from that node. Sessions are preserved; "+
		"see CHANGELOG.md#from-the-first-release", filepath.Join(state, clusterDir),
		filepath.Join(state, keyFile))
}
