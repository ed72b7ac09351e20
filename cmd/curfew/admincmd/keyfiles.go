// SPDX-License-Identifier: Apache-2.0

package admincmd

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/curfew-proxy/curfew/cmd/curfew/cli"
	"github.com/curfew-proxy/curfew/internal/client"
)

// keyFiles are the files of a new session in a directory.
type keyFiles struct {
	dir   string
	paths []string // of the files that were written
}

// writeKey writes the files of a key into dir, and makes dir if it is missing. It replaces no files, because they can have the key of a
// live session.
func writeKey(dir string, key *client.Key) (*keyFiles, error) {
	files, err := key.Files()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory: %w", err)
	}
	for _, file := range append(files, client.KeyData{Name: client.CAFile}) {
		if _, err := os.Lstat(filepath.Join(dir, file.Name)); err == nil {
			return nil, cli.Hint(fmt.Errorf("%s already exists", filepath.Join(dir, file.Name)), "choose another directory with --out, or remove it")
		}
	}
	f := &keyFiles{dir: dir}
	for _, file := range files {
		if err := f.write(file.Name, file.Data, keyFileMode(file.Name)); err != nil {
			return nil, errors.Join(err, f.remove())
		}
	}
	return f, nil
}

func (f *keyFiles) write(name string, b []byte, mode fs.FileMode) error {
	path := filepath.Join(f.dir, name)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return fmt.Errorf("write: %w", err)
	}
	f.paths = append(f.paths, path)
	_, err = file.Write(b)
	return errors.Join(err, file.Close())
}

// remove removes the files that were written.
func (f *keyFiles) remove() error {
	var errs []error
	for _, path := range f.paths {
		errs = append(errs, os.Remove(path))
	}
	return errors.Join(errs...)
}

func keyFileMode(name string) fs.FileMode {
	if name == client.CertFile || name == client.CAFile {
		return 0o644
	}
	return 0o600
}

// writeArchive writes the files of a session in the tar format.
func writeArchive(w io.Writer, files []client.KeyData) error {
	archive := tar.NewWriter(w)
	for _, file := range files {
		err := archive.WriteHeader(&tar.Header{Name: file.Name, Size: int64(len(file.Data)),
			Mode: int64(keyFileMode(file.Name)), ModTime: time.Now().Truncate(time.Second)})
		if err == nil {
			_, err = archive.Write(file.Data)
		}
		if err != nil {
			return fmt.Errorf("write the archive: %w", err)
		}
	}
	return archive.Close()
}

// isDevice reports whether w is a terminal or a similar device, where a key would be shown or lost.
func isDevice(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
