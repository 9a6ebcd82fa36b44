package input

import (
	"os"
	"path/filepath"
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
		return path // for example, the process may not search a parent directory
	}
	return abs
}
