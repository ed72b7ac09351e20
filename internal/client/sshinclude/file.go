// SPDX-License-Identifier: Apache-2.0

package sshinclude

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/curfew-proxy/curfew/internal/util/atomicfile"
)

// backupSuffix is added to the path for a copy that exists only while the file is written.
const backupSuffix = ".before-curfew"

// Config is a user's configuration of ssh. It is not safe for concurrent use.
type Config struct {
	path    string
	content string
	exists  bool
}

// Read reads the file at path, which may be missing.
func Read(path string) (*Config, error) {
	content, err := os.ReadFile(path)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return nil, err
	}
	return &Config{path: path, content: string(content), exists: !missing}, nil
}

// Includes reports whether the file has the Include for all hosts.
func (c *Config) Includes() bool { return includes(c.content) }

// HasOwnLines reports whether Remove would change the file.
func (c *Config) HasOwnLines() bool { return withoutInclude(c.content) != c.content }

// HasByteOrderMark reports whether the file begins with a mark that only ssh for Windows can read.
func (c *Config) HasByteOrderMark() bool { return strings.HasPrefix(c.content, byteOrderMark) }

// CheckWritable returns the reason why the file cannot be changed, or nil. It changes nothing.
func (c *Config) CheckWritable() error {
	if !c.exists {
		if target, err := os.Readlink(c.path); err == nil {
			return fmt.Errorf("%s is a link to %s, which is missing", c.path, target)
		}
		return nil
	}
	if strings.Contains(c.content, "\x00") {
		return fmt.Errorf("%s is not UTF-8 (it may be UTF-16)", c.path)
	}

	info, err := os.Stat(c.path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Mode().Perm()&0o200 == 0 { // root could write it anyway
		return fmt.Errorf("%s is read-only", c.path)
	}
	f, err := os.OpenFile(c.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return f.Close()
}

// Add puts the Include at the top of the file, unless it has one that works. The directory must exist.
func (c *Config) Add() error { return c.write(withInclude(c.content, c.exists)) }

// Remove undoes Add. It deletes a file that Add has created, if nothing else is in it.
func (c *Config) Remove() error {
	rest := withoutInclude(c.content)
	info, err := os.Lstat(c.path)
	created := err == nil && info.Mode().IsRegular() && strings.HasPrefix(c.content, createdComment)
	if rest != "" || !created {
		return c.write(rest)
	}

	if err := os.Remove(c.path); err != nil {
		return err
	}
	*c = Config{path: c.path}
	return nil
}

func (c *Config) write(content string) error {
	if content == c.content {
		return nil
	}
	if err := c.CheckWritable(); err != nil {
		return err
	}
	if now, err := Read(c.path); err != nil || *now != *c {
		return errors.Join(fmt.Errorf("another program just modified %s", c.path), err)
	}

	var err error
	if c.exists {
		err = c.overwrite(content)
	} else {
		err = atomicfile.Write(c.path, []byte(content))
	}
	if err == nil {
		*c = Config{path: c.path, content: content, exists: true}
	}
	return err
}

// overwrite changes the file in place. A new file would lose its links, its owner, and its list of permissions.
func (c *Config) overwrite(content string) error {
	backup := c.path + backupSuffix
	if _, err := os.Lstat(backup); err == nil {
		return fmt.Errorf("an earlier update of %s was interrupted: compare it with the backup %s, "+
			"then delete the backup", c.path, backup)
	}
	if err := atomicfile.Write(backup, []byte(c.content)); err != nil {
		return fmt.Errorf("back up %s: %w", c.path, err)
	}

	err := writeInPlace(c.path, content)
	if err != nil && writeInPlace(c.path, c.content) != nil {
		return fmt.Errorf("%w; its previous contents are in %s", err, backup)
	}
	return errors.Join(err, os.Remove(backup))
}

// writeInPlace does not empty the file first, so its old content fits in again on a full disk.
func writeInPlace(path, content string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	if err == nil {
		err = f.Truncate(int64(len(content)))
	}
	return errors.Join(err, f.Sync(), f.Close())
}
