package durable

import (
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// A temporary file is named .coordd-HOST-RANDOM.partial, where HOST is a hash of the host name. The name does not
// depend on the final name, which often contains a date, so that any later writer can find an abandoned file.
const (
	temporaryPattern = ".coordd-????????-??????????????????????????.partial"
	scratchSuffix    = ".d"

	// abandonedAfter is how long a temporary file must remain unmodified before it is removed, if its lock cannot
	// show whether its writer is alive.
	abandonedAfter = time.Hour
)

var errLocked = errors.New("another process has locked the file")

// hostPrefix returns how the names of this host's temporary files begin.
func hostPrefix() string {
	host, _ := os.Hostname() // hosts without a name share a prefix
	return fmt.Sprintf(".coordd-%08x-", crc32.ChecksumIEEE([]byte(host)))
}

// createTemporary creates and locks a temporary file. The directory dir is empty or ends with a separator.
func createTemporary(dir string) (*os.File, error) {
	for range 10 {
		name := fmt.Sprintf("%s%s%.26s.partial", dir, hostPrefix(), rand.Text())
		f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, fileMode)
		if err != nil {
			return nil, err
		}
		// Until the file is locked, another writer can mistake it for an abandoned one. Any other error means that
		// the file system has no locks, which isAbandoned allows for.
		if !errors.Is(tryLock(f, true), errLocked) {
			if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
				return f, nil
			}
		}
		_ = f.Close() // nothing was written
	}
	return nil, errors.New("another process keeps removing the temporary file")
}

// removeAbandoned removes the temporary files in dir whose writers were killed. The directory's path is prefix. It
// skips any file that it cannot examine or remove, such as another user's, because that must not prevent a write.
func removeAbandoned(dir *os.File, prefix string) {
	entries, _ := dir.ReadDir(0)
	for _, e := range entries {
		if temporary, _ := filepath.Match(temporaryPattern, e.Name()); !temporary || !e.Type().IsRegular() {
			continue
		}
		if f, err := os.Open(prefix + e.Name()); err == nil {
			if isAbandoned(f) {
				_ = removeTemporary(f.Name())
			}
			_ = f.Close() // releases the lock; the file was only read
		}
	}
}

// isAbandoned tries to lock a temporary file, and reports whether its writer is gone. A free lock proves that only for
// a writer on this host, because some network file systems do not share locks between hosts.
//
// A wrong answer cannot damage a committed file. It makes the writer's Commit fail.
func isAbandoned(f *os.File) bool {
	switch err := tryLock(f, false); {
	case errors.Is(err, errLocked):
		return false
	case err == nil && strings.HasPrefix(filepath.Base(f.Name()), hostPrefix()):
		return true
	}
	info, err := f.Stat()
	return err == nil && time.Since(info.ModTime()) > abandonedAfter
}

// removeTemporary removes a temporary file, if it exists. It removes the scratch directory first, because only the
// file leads a later writer to that directory.
func removeTemporary(name string) error {
	if err := os.RemoveAll(name + scratchSuffix); err != nil {
		return err
	}
	return os.RemoveAll(name)
}
