package world

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// newDir returns a new data directory with copies of the named files and directories of old, if they exist. Each process
// needs its own directory, because a killed process still locks the old one and may write to it.
func (w *world) newDir(old string, names ...string) string {
	w.directories++
	dir := filepath.Join(w.dir, fmt.Sprint(w.directories))
	w.must(os.Mkdir(dir, 0o700))
	for _, name := range names {
		w.must(filepath.WalkDir(filepath.Join(old, name), func(from string, d fs.DirEntry, err error) error {
			switch to := dir + strings.TrimPrefix(from, old); {
			case errors.Is(err, fs.ErrNotExist):
				return nil
			case err != nil:
				return err
			case d.IsDir():
				return os.Mkdir(to, 0o700)
			default:
				return copySparse(from, to)
			}
		}))
	}
	return dir
}

// copySparse copies a file without filling its holes, which make up most of etcd's preallocated files.
func copySparse(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	for end := int64(0); ; {
		begin, err := in.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) { // no more data
			size, err := in.Seek(0, io.SeekEnd)
			return errors.Join(err, out.Truncate(size))
		}
		if err == nil {
			end, err = in.Seek(begin, unix.SEEK_HOLE)
		}
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(out, begin), io.NewSectionReader(in, begin, end-begin))
		}
		if err != nil {
			return err
		}
	}
}

// moveData gives a server a new directory with a copy of its data, or with none.
func (w *world) moveData(s *server, keep bool) {
	if keep {
		s.dir = w.newDir(s.dir, identityFile, "raft", "etcd", "issuers")
	} else {
		s.dir = w.newDir("")
	}
}
