package input

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// AbsPath returns an absolute path to an existing file, or path itself if there is none. Use it for files
// that are reloaded, since the working directory can change. It keeps the symbolic links in path,
// because Kubernetes rotates files by replacing a link.
func AbsPath(path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	dir, err := syscall.Getwd()
	if err != nil {
		return path
	}
	abs := dir + string(filepath.Separator) + path // filepath.Join would misinterpret ".." after a link
	if _, err := os.Stat(abs); err != nil {
		return path // for example, the process lacks search permission on a parent directory
	}
	return abs
}

// FileHint returns advice for an error from reading a file. The create argument says how to create the
// file, and is included only if the missing file has an absolute path. With a relative path, the cause is
// more likely a wrong working directory, and newly created credentials would not be accepted in place of
// the existing ones.
func FileHint(err error, create string) string {
	path, ok := errors.AsType[*fs.PathError](err)
	switch {
	case ok && errors.Is(err, fs.ErrPermission):
		return "check the file's owner and permissions"
	case !ok || !errors.Is(err, fs.ErrNotExist):
		return "check that the path names the right file"
	case filepath.IsAbs(path.Path):
		return "check the path, or " + create
	}
	dir, _ := os.Getwd() // after an error, the hint merely omits the directory
	return strings.TrimSpace("check the path, which is relative to the working directory " + dir)
}
