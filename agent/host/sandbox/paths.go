// SPDX-License-Identifier: Apache-2.0

//go:build linux

package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/landlock-lsm/go-landlock/landlock"
	ll "github.com/landlock-lsm/go-landlock/landlock/syscall"
)

// Paths are what a process may use besides the system's files.
type Paths struct {
	Writable string // a directory
	Scratch  string // a further writable directory, which may be missing; or empty
	Readable string // a directory
	Socket   string // a Unix socket to connect to, or empty; this also allows the others below its directory
	Sockets  string // a directory with further sockets to connect to, or empty
}

// readable are the directories for name resolution, time zones and the system's certificates.
var readable = []string{
	"/etc", "/usr/share", "/usr/lib/ssl", "/usr/local/share",
	"/run/systemd/resolve", "/run/resolvconf", "/run/NetworkManager",
	"/proc/self", "/proc/sys", "/sys/kernel/mm/transparent_hugepage",
}

// The packages net and crypto/x509 read these. Each can be a link to any place, as on SUSE, NixOS and WSL.
var (
	systemFiles = []string{
		"/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf",
		"/etc/ssl/certs/ca-certificates.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem", "/etc/pki/tls/cacert.pem",
		"/etc/pki/tls/certs/ca-bundle.crt", "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
	}
	authorityDirs = []string{"/etc/ssl/certs", "/etc/pki/tls/certs"}
)

func (p Paths) rules() []landlock.Rule {
	certDirs := slices.Concat(authorityDirs, filepath.SplitList(os.Getenv("SSL_CERT_DIR")))
	files := []string{os.Getenv("SSL_CERT_FILE")}
	for _, dir := range certDirs {
		links, _ := filepath.Glob(filepath.Join(dir, "*")) // fails only for a malformed name
		files = append(files, links...)
	}
	dirs := slices.Concat(readable, certDirs, []string{p.Readable})
	for _, file := range systemFiles {
		dirs = append(dirs, targetDir(file))
	}
	rules := []landlock.Rule{
		allow(ll.AccessFSReadFile|ll.AccessFSReadDir, fs.FileMode.IsDir, dirs...),
		allow(ll.AccessFSReadFile, fs.FileMode.IsRegular, files...),
		landlock.RWFiles("/dev/null"),
		landlock.RWDirs(p.Writable),
	}
	if p.Scratch != "" {
		rules = append(rules, landlock.RWDirs(p.Scratch).IgnoreIfMissing())
	}
	if p.Sockets != "" {
		rules = append(rules, allow(ll.AccessFSResolveUnix, fs.FileMode.IsDir, p.Sockets))
	}
	if p.Socket != "" {
		rules = append(rules, allow(ll.AccessFSResolveUnix, fs.FileMode.IsDir, targetDir(p.Socket)))
	}
	return rules
}

// allow returns a rule for the paths of one kind that this user can reach. Others would keep the process from starting.
func allow(access landlock.AccessFSSet, isKind func(fs.FileMode) bool, paths ...string) landlock.Rule {
	paths = slices.DeleteFunc(paths, func(path string) bool {
		info, err := os.Stat(path)
		return err != nil || !isKind(info.Mode())
	})
	return landlock.PathAccess(access, paths...).IgnoreIfMissing()
}

// maxLinks is the kernel's limit of links in a path.
const maxLinks = 40

// targetDir follows links, and returns the directory in which a file is or will be, or "" if there is none. A rule for
// the file itself would end when its owner replaces it.
func targetDir(path string) string {
	for range maxLinks {
		dir, err := filepath.EvalSymlinks(filepath.Dir(path))
		if err != nil {
			return ""
		}
		if path, err = os.Readlink(path); err != nil {
			return dir
		}
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
	}
	return ""
}

// CheckSystemFiles returns an error if the host has a file for names or authorities that this process cannot read.
func CheckSystemFiles() error {
	for _, path := range slices.Concat(systemFiles, authorityDirs, []string{os.Getenv("SSL_CERT_FILE")},
		filepath.SplitList(os.Getenv("SSL_CERT_DIR"))) {
		f, err := os.Open(path)
		if err == nil {
			err = f.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
