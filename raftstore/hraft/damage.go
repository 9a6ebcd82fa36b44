package hraft

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// ErrDamaged means that some of this node's data is missing or corrupt. The node must not vote or
// serve requests with the remaining data.
//
// Operating system errors are not reported as ErrDamaged, because the data might be intact. Examples
// include EIO, a full disk, a read-only file system and missing permissions.
var ErrDamaged = errors.New("data are damaged")

// wrapDamage wraps a store's error in ErrDamaged, unless the error comes from the operating system.
// A missing file, however, does count as corruption.
func wrapDamage(err error) error {
	switch {
	case err == nil, errors.Is(err, raft.ErrLogNotFound), errors.Is(err, ErrDamaged), errors.Is(err, raftstore.ErrNewerFormat):
		return err
	case errors.Is(err, fs.ErrClosed), isSystemError(err):
		return err
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}

// isSystemError reports whether the operating system has failed an operation for a reason other than a missing file.
// It also matches the text, because bbolt does not wrap all errors.
func isSystemError(err error) bool {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return !errno.Is(fs.ErrNotExist)
	}
	const maxErrno = 150
	for errno := syscall.Errno(1); err != nil && errno <= maxErrno; errno++ {
		if strings.HasSuffix(err.Error(), ": "+errno.Error()) {
			return !errno.Is(fs.ErrNotExist)
		}
	}
	return false
}

// confirmDamage returns err, unless err is ErrDamaged and a file in dir cannot be read. It then returns the read error,
// because the libraries report some read errors as corruption. For example, a failed read of a memory-mapped file
// looks like a read past its end.
func confirmDamage(dir string, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	unreadable := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(io.Discard, f)
		return err
	})
	return cmp.Or(unreadable, err)
}

// crc32c returns the CRC-32C checksum, which all formats in this package and in raft-wal use.
func crc32c(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// newerFormat returns the error for data written by a newer version of coordd.
func newerFormat(subject string, version, known byte) error {
	return fmt.Errorf("%s in format version %d, but this coordd supports version %d: %w", subject, version, known, raftstore.ErrNewerFormat)
}

// checkMagic returns an error if a file's header has a newer format version than this build writes. The magic
// argument is this build's magic string. The last character of a magic string is the version.
func checkMagic(head []byte, magic, subject string) error {
	last := len(magic) - 1
	if len(head) > last && string(head[:last]) == magic[:last] && head[last] > magic[last] && head[last] <= '9' {
		return newerFormat(subject, head[last]-'0', magic[last]-'0')
	}
	return nil
}

// checkSnapshot checks a snapshot's format version. It returns a reader for the whole snapshot,
// including the bytes that it has consumed.
func checkSnapshot(r io.Reader) (io.Reader, error) {
	head := make([]byte, len(frameMagic))
	n, _ := io.ReadFull(r, head) // any error is reported when the snapshot is read
	return io.MultiReader(bytes.NewReader(head[:n]), r), checkMagic(head[:n], frameMagic, "the snapshot is")
}
