package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/format/gitignore"
	"golang.org/x/mod/zip"
)

// sources returns the files below a directory of the source tree that git knows, or would add.
func (r *release) sources(ctx context.Context, dir string) (sources []zip.File, err error) {
	var names []string
	if r.isCheckout() {
		names, err = git(ctx, r.root, "-c", "core.quotePath=off", "ls-files", "--cached", "--others", "--exclude-standard", "--", dir)
	} else {
		names, err = listArchive(os.DirFS(r.root), dir)
	}
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if exists(filepath.Join(r.root, name)) { // else it was deleted
			sources = append(sources, source{r.root, name})
		}
	}
	return sources, nil
}

// listArchive lists the files below dir without git. It applies the .gitignore files, so that no build output or node
// data ends up in a package.
func listArchive(tree fs.FS, dir string) (names []string, err error) {
	var patterns []gitignore.Pattern
	err = fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		var elements []string
		if name != "." {
			elements = strings.Split(name, "/")
		}
		ignored := gitignore.NewMatcher(patterns).Match(elements, d.IsDir())
		if !d.IsDir() {
			if !ignored && (dir == "." || strings.HasPrefix(name+"/", dir+"/")) {
				names = append(names, name)
			}
			return nil
		}
		if ignored {
			return fs.SkipDir
		}
		text, err := fs.ReadFile(tree, path.Join(name, ".gitignore"))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		for line := range strings.Lines(string(text)) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				patterns = append(patterns, gitignore.ParsePattern(line, elements))
			}
		}
		return err
	})
	slices.Sort(names)
	return names, err
}

// A source is a file of the module for package zip.
type source struct{ root, name string }

// Path implements zip.File.
func (s source) Path() string { return s.name }

// Lstat implements zip.File.
func (s source) Lstat() (os.FileInfo, error) { return os.Lstat(filepath.Join(s.root, s.name)) }

// Open implements zip.File.
func (s source) Open() (io.ReadCloser, error) { return os.Open(filepath.Join(s.root, s.name)) }
