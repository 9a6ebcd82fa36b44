// Package overlay builds commands and tests from patched source files. For example, a patch can
// introduce a known bug, an older version number or a different clock. The source tree is not
// modified. Patched files are written to a separate directory and passed to `go build -overlay`:
//
//	list, err := overlay.Write(root, t.TempDir(), edits)
//	build := exec.Command("go", "build", "-overlay", list, "./cmd/coordd")
//
// An edit fails if its search text is not found in the file. This prevents a test from silently
// running against unpatched code.
package overlay

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// An Edit replaces a text in a file, or a whole file.
type Edit struct {
	File string // path below the root of the module, with slashes
	Old  string // must occur exactly once; if it is "", New is the whole file, which need not exist
	New  string
}

// Root returns the root directory of the module coordd.dev. The working directory must be in the checkout.
func Root(ctx context.Context) (string, error) {
	list := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "coordd.dev")
	var stderr bytes.Buffer
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("find the checkout of coordd: %w: %s", err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// Apply returns the new text of each edited file. The edits are made in their order, so a later one
// may change the result of an earlier one.
func Apply(root string, edits []Edit) (map[string]string, error) {
	texts := map[string]string{}
	for _, e := range edits {
		if e.Old == "" {
			texts[e.File] = e.New
			continue
		}
		text, ok := texts[e.File]
		if !ok {
			data, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(e.File)))
			if err != nil {
				return nil, fmt.Errorf("read source: %w", err)
			}
			text = string(data)
		}
		if n := strings.Count(text, e.Old); n != 1 {
			return nil, fmt.Errorf("edit %s: the file has this text %d times, want once: %q", e.File, n, e.Old)
		}
		texts[e.File] = strings.Replace(text, e.Old, e.New, 1)
	}
	return texts, nil
}

// Write writes the edited files to dir, and returns the file for the flag -overlay of go build,
// run, test and vet. Each call needs a directory of its own, which must exist during the build.
func Write(root, dir string, edits []Edit) (string, error) {
	texts, err := Apply(root, edits)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for file, text := range texts {
		to := filepath.Join(dir, strings.ReplaceAll(file, "/", "-")+".edited") // dir must not become a package of the checkout
		if err := os.WriteFile(to, []byte(text), 0o600); err != nil {
			return "", fmt.Errorf("write edited file: %w", err)
		}
		replace[filepath.Join(root, filepath.FromSlash(file))] = to
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", fmt.Errorf("encode overlay: %w", err)
	}
	list := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(list, data, 0o600); err != nil {
		return "", fmt.Errorf("write overlay: %w", err)
	}
	return list, nil
}

// Checkout writes the source tree of a commit or tag to dir, which must exist. root is the root of
// the module, whose git history must have the commit.
func Checkout(ctx context.Context, root, commit, dir string) error {
	archive := exec.CommandContext(ctx, "git", "-C", root, "archive", commit)
	unpack := exec.CommandContext(ctx, "tar", "-x", "-C", dir)
	var stderr bytes.Buffer
	archive.Stderr, unpack.Stderr = &stderr, &stderr
	pipe, err := archive.StdoutPipe()
	if err != nil {
		return fmt.Errorf("check out %s: %w", commit, err)
	}
	unpack.Stdin = pipe
	if err := archive.Start(); err != nil {
		return fmt.Errorf("check out %s: %w", commit, err)
	}
	unpacked := unpack.Run() // before archive.Wait, which needs all output to be read
	if err := archive.Wait(); err != nil {
		return fmt.Errorf("check out %s: %w: %s; if this is a shallow clone, run git fetch --unshallow first", commit, err, &stderr)
	}
	if unpacked != nil {
		return fmt.Errorf("check out %s: %w: %s", commit, unpacked, &stderr)
	}
	return nil
}

// PreviousVersion returns the edit that limits coordd to the previous release's state machine version.
func PreviousVersion() Edit {
	return Edit{File: "internal/core/machine/version.go", Old: "Version = core.LatestVersion", New: "Version = core.OldestServed"}
}
