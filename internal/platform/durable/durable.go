package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"coordd.dev/internal/platform/failpoint"
)

const (
	fileMode = 0o600
	dirMode  = 0o700
)

// WriteFile atomically creates or replaces the file at path, so a crash leaves either the old or the new
// content. It uses path.new as a temporary file, so the caller must be the only writer of path, as a node is in its
// locked data directory. For any other path, use [Create].
func WriteFile(path string, data []byte) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, fileMode)
	if err != nil {
		return err
	}
	if err := writeAndClose(f, data); err != nil {
		return err
	}
	failpoint.Here(failpoint.FileSynced)
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	failpoint.Here(failpoint.FileNamed)
	return SyncDir(filepath.Dir(path))
}

// CreateFile creates a new file with the given content, like [Create]. It never replaces a file.
func CreateFile(path string, data []byte) error {
	f, err := Create(path, false)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.Write(data); err != nil {
		return err
	}
	return f.Commit()
}

// writeAndClose writes data to f and syncs it. It closes f even after an error.
func writeAndClose(f *os.File, data []byte) error {
	_, err := f.Write(data)
	failpoint.Here(failpoint.FileWritten)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// MakeDir creates dir and its missing parents. Each one is synced before the next is created in it.
func MakeDir(dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	if _, err := os.Stat(dir); err == nil {
		// The process that created dir may have crashed before syncing the parent, so sync the parent now. Report
		// only I/O errors. Any other error, such as an unreadable parent, means that dir was created by the user
		// and not by this function.
		if err := SyncDir(parent); errors.Is(err, syscall.EIO) {
			return err
		}
		return nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := MakeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	failpoint.Here(failpoint.DirMade)
	return SyncDir(parent)
}

// SyncDir syncs the directory entries of dir, but not the contents of its files.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
