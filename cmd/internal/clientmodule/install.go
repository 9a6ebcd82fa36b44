package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
)

// manifestName is the file that lists the generated files, in the format of sha256sum.
const manifestName = "client-module.sha256"

// install replaces the files that an earlier run has written to dir. It leaves all other files alone.
func install(dir string, files map[string][]byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	earlier, err := readManifest(root)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(files))
	if err := removeEarlier(root, slices.Concat(names, slices.Sorted(maps.Keys(earlier))), earlier); err != nil {
		return err
	}
	// Write the manifest first, so that the next run recognizes the files even if this run is interrupted.
	var manifest []byte
	for _, name := range names {
		manifest = fmt.Appendf(manifest, "%s  %s\n", checksum(files[name]), name)
	}
	if err := root.WriteFile(manifestName, manifest, 0o644); err != nil {
		return err
	}
	for _, name := range names {
		if err := errors.Join(root.MkdirAll(path.Dir(name), 0o755), root.WriteFile(name, files[name], 0o644)); err != nil {
			return err
		}
	}
	return nil
}

// readManifest returns the checksums of an earlier run's files, keyed by file name. A missing manifest is an error
// unless the directory is empty.
func readManifest(root *os.Root) (map[string]string, error) {
	text, err := root.ReadFile(manifestName)
	if errors.Is(err, fs.ErrNotExist) {
		entries, err := fs.ReadDir(root.FS(), ".")
		if len(entries) > 0 {
			err = errors.New("the directory is not empty, and make client-module did not create it; choose a new or empty directory")
		}
		return nil, err
	}
	sums := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if sum, name, ok := strings.Cut(strings.TrimSpace(line), "  "); ok {
			sums[name] = sum
		}
	}
	return sums, err
}

// removeEarlier removes the named files, and any directories that become empty as a result. If one of the files no
// longer matches the checksum that the earlier run recorded, removeEarlier removes nothing.
func removeEarlier(root *os.Root, names []string, earlier map[string]string) error {
	for _, name := range names {
		content, err := root.ReadFile(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err == nil && checksum(content) != earlier[name] {
			return fmt.Errorf("%s was edited or added since the last run; move or delete it, or choose another directory", name)
		}
	}
	for _, name := range names {
		if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for dir := path.Dir(name); dir != "." && root.Remove(dir) == nil; { // Remove fails unless the directory is empty
			dir = path.Dir(dir)
		}
	}
	return nil
}

func checksum(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }
