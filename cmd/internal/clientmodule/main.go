package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/platform/buildinfo"
)

func main() {
	err := errNoDirectory
	if len(os.Args) == 2 {
		err = run(".", os.Args[1], os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "client-module:", err)
		os.Exit(1)
	}
}

var errNoDirectory = errors.New("name the directory for the module: make client-module DIR=/path/to/coordd-client")

// run derives the module from the source tree at root, and writes it to dir.
func run(root, dir string, stdout io.Writer) error {
	if dir == "" {
		return errNoDirectory
	}
	dir, err := absolute(dir)
	if err != nil {
		return fmt.Errorf("resolve directory: %w", err)
	}
	version := buildinfo.Version()
	files, err := derive(root, version)
	if err != nil {
		return fmt.Errorf("read sources: %w", err)
	}
	if isInside(dir, root) {
		files[".gitignore"] = []byte("*\n") // only inside the source tree; elsewhere, users may want to commit the module
	}
	if err := install(dir, files); err != nil {
		return fmt.Errorf("write %s: %w", dir, err)
	}
	fmt.Fprintf(stdout, "Wrote the client-only module of coordd %s. To use it, run in your module:\n\n", version)
	fmt.Fprintf(stdout, "  go mod edit -replace %s\n  go mod tidy\n", shell.Quote(modulePath+"="+dir))
	return nil
}

// absolute is like [filepath.Abs], but also expands a leading ~/, because sh and zsh do not expand it in the
// arguments of make.
func absolute(dir string) (string, error) {
	if rest, ok := strings.CutPrefix(dir+"/", "~/"); ok {
		home, err := os.UserHomeDir()
		return filepath.Join(home, rest), err
	}
	return filepath.Abs(dir)
}

// isInside reports whether the absolute path dir, which need not exist, is below root.
func isInside(dir, root string) bool {
	top, _ := os.Stat(root) // if Stat fails, os.SameFile returns false below
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if info, _ := os.Stat(dir); os.SameFile(info, top) {
			return true
		}
	}
	return false
}
