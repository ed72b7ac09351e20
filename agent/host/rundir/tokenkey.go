// SPDX-License-Identifier: Apache-2.0

//go:build linux

package rundir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// tokenKeyName is the file with the key that encrypts providers' tokens on the disk. The run directory is in memory and in no
// backup. After a reboot the key is gone, unless other members of a cluster return it.
const tokenKeyName = "token.key"

// firstTokenKeyName is the name of that file in the first release.
const firstTokenKeyName = "vault.key"

// TokenKey returns the key of length n that encrypts providers' tokens. It makes the key if there is none. Only root can read
// the file; the proxy process gets a copy.
func TokenKey(run string, n int) ([]byte, error) {
	path := filepath.Join(run, tokenKeyName)
	key, err := readTokenKey(path, n)
	if errors.Is(err, fs.ErrNotExist) {
		key, err = readTokenKey(filepath.Join(run, firstTokenKeyName), n)
	}
	if errors.Is(err, fs.ErrNotExist) {
		key, err = newTokenKey(path, n)
	}
	if err != nil {
		return nil, fmt.Errorf("token store key: %w", err)
	}
	return key, nil
}

func readTokenKey(path string, n int) ([]byte, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	key := make([]byte, n+1)
	got, _ := file.Read(key) // a short or failed read gives the wrong length
	if !ok || owner.Uid != uint32(os.Geteuid()) || !info.Mode().IsRegular() || info.Mode().Perm() != 0o600 || got != n {
		return nil, fmt.Errorf("%s must be a root-owned file with mode 0600 and a size of %d bytes; delete it, "+
			"but note that the agent then can't revalidate live sessions with their providers", path, n)
	}
	return key[:n], nil
}

func newTokenKey(path string, n int) ([]byte, error) {
	key := make([]byte, n)
	_, _ = rand.Read(key) // never fails: crypto/rand aborts the program instead
	return key, atomicfile.Write(path, key)
}
