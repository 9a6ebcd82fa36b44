package durable

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrNotRegular means that a path names something other than a regular file, such as a symbolic link or a pipe.
// An error that matches it also matches fs.ErrExist.
var ErrNotRegular = errors.New("not a regular file")

// A File is written under a temporary name, and appears at its path only when it is complete. Use it for a path that
// other processes may also write. Each File has its own temporary file, so overlapping writers never mix their data.
//
//	f, err := durable.Create(path, false)
//	...
//	defer f.Close()
//	... write to f ...
//	return f.Commit()
type File struct {
	*os.File // the temporary file, which is locked while it is open

	dir     *os.File // opened first, so that an unreadable directory cannot make Commit fail halfway
	path    string
	replace bool
}

// Create begins a file for path, and removes the temporary files that killed processes left in its directory. The
// caller must close the File.
//
// If path is a regular file and replace is false, the error matches fs.ErrExist. Anything else at path yields
// [ErrNotRegular]. That includes a symbolic link, because the user could mean either the link or its target.
func Create(path string, replace bool) (*File, error) {
	f := &File{path: path, replace: replace}
	if err := f.checkPath(); err != nil {
		return nil, err
	}
	prefix, _ := filepath.Split(path) // unlike Dir, Split does not drop a symbolic link that precedes ".."
	var err error
	if f.dir, err = os.Open(cmp.Or(prefix, ".")); err != nil {
		return nil, err
	}
	removeAbandoned(f.dir, prefix)
	if f.File, err = createTemporary(prefix); err != nil {
		_ = f.dir.Close() // the directory was only read
		return nil, &fs.PathError{Op: "open", Path: path, Err: cmp.Or(errors.Unwrap(err), err)}
	}
	return f, nil
}

// checkPath returns an error if something at the path must not be replaced.
func (f *File) checkPath() error {
	info, err := os.Lstat(f.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return &fs.PathError{Op: "open", Path: f.path, Err: notRegularError(info.Mode().Type())}
	case !f.replace:
		return &fs.PathError{Op: "open", Path: f.path, Err: syscall.EEXIST}
	}
	return nil
}

// ScratchDir creates a directory next to the file, for data that is needed to produce it. The directory is removed
// together with the temporary file.
func (f *File) ScratchDir() (string, error) {
	dir := f.Name() + scratchSuffix
	return dir, os.Mkdir(dir, dirMode)
}

// Commit syncs the file and gives it its final name. Like [Create], it fails if something that it must not replace
// has appeared at the path.
func (f *File) Commit() error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := f.checkPath(); err != nil {
		return err
	}
	rename := renameExclusive
	if f.replace {
		rename = os.Rename
	}
	if err := rename(f.Name(), f.path); err != nil {
		return err
	}
	return f.dir.Sync()
}

// Close removes the temporary file and the scratch directory. It discards the data unless Commit has succeeded.
// If it fails, a later Create removes what is left.
func (f *File) Close() error {
	return errors.Join(f.File.Close(), removeTemporary(f.Name()), f.dir.Close())
}

// renameExclusive is like os.Rename, but fails if the new name exists. It may leave the old name in place.
func renameExclusive(from, to string) error {
	if err := os.Link(from, to); err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	return reserveAndRename(from, to)
}

// reserveAndRename implements renameExclusive on file systems without hard links, such as FAT and many network
// mounts. A crash can leave an empty file at the new name.
func reserveAndRename(from, to string) error {
	reserved, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	if err = reserved.Close(); err == nil {
		err = os.Rename(from, to)
	}
	if err != nil {
		// A network file system can report an error for a rename that took effect, so remove only an empty file.
		if info, statErr := os.Lstat(to); statErr == nil && info.Size() == 0 {
			return errors.Join(err, os.Remove(to))
		}
	}
	return err
}

// A notRegularError holds the type of a file that is not a regular file.
type notRegularError fs.FileMode

func (e notRegularError) Error() string {
	kind := "a device"
	switch fs.FileMode(e) {
	case fs.ModeSymlink:
		kind = "a symbolic link"
	case fs.ModeNamedPipe:
		kind = "a named pipe"
	case fs.ModeDir:
		kind = "a directory"
	case fs.ModeSocket:
		kind = "a socket"
	default:
	}
	return fmt.Sprintf("it is %s, %v", kind, ErrNotRegular)
}

func (notRegularError) Is(target error) bool { return target == ErrNotRegular || target == fs.ErrExist }
