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
	var rules []ignoreRule
	err = fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		ignored := slices.ContainsFunc(rules, func(r ignoreRule) bool { return r.matches(name, d.IsDir()) })
		if !d.IsDir() {
			if !ignored && isWithin(name, dir) {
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
				rules = append(rules, ignoreRule{name, line})
			}
		}
		return err
	})
	slices.Sort(names)
	return names, err
}

func isWithin(name, dir string) bool { return dir == "." || strings.HasPrefix(name+"/", dir+"/") }

// An ignoreRule is a line of the .gitignore file in a directory. Negation and ** are not supported.
type ignoreRule struct{ dir, pattern string }

func (r ignoreRule) matches(name string, isDir bool) bool {
	pattern, onlyDirs := strings.CutSuffix(r.pattern, "/")
	if onlyDirs && !isDir || !isWithin(name, r.dir) {
		return false
	}
	if strings.Contains(pattern, "/") {
		pattern = path.Join(r.dir, pattern)
	} else {
		name = path.Base(name)
	}
	matched, _ := path.Match(pattern, name) // as in git, a malformed pattern matches nothing
	return matched
}

// A source is a file of the module for package zip.
type source struct{ root, name string }

// Path implements zip.File.
func (s source) Path() string { return s.name }

// Lstat implements zip.File.
func (s source) Lstat() (os.FileInfo, error) { return os.Lstat(filepath.Join(s.root, s.name)) }

// Open implements zip.File.
func (s source) Open() (io.ReadCloser, error) { return os.Open(filepath.Join(s.root, s.name)) }
