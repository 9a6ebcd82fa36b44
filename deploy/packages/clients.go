package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// buildWheel builds the package of the Python client.
func buildWheel(ctx context.Context, r *release) error {
	python, err := findFlit(ctx)
	if err != nil {
		return err
	}
	dir, err := r.stageSources(ctx, "clients/python")
	if err != nil {
		return err
	}
	project := filepath.Join(dir, "pyproject.toml")
	text, err := os.ReadFile(project)
	if err != nil {
		return err
	}
	line := regexp.MustCompile(`(?m)^version = ".*"$`)
	if !line.Match(text) {
		return errors.New("set the version: pyproject.toml has no version line")
	}
	if err := os.WriteFile(project, line.ReplaceAllLiteral(text, fmt.Appendf(nil, "version = %q", pythonVersion(r.version))), 0o644); err != nil {
		return err
	}
	return r.runTool(ctx, dir, python, "-m", "flit_core.wheel", "--outdir", r.out)
}

// buildNPM builds the package of the TypeScript client, with the compiler that its lock file names.
func buildNPM(ctx context.Context, r *release) error {
	dir, err := r.stageSources(ctx, "clients/typescript")
	if err != nil {
		return err
	}
	if err := r.runTool(ctx, dir, "npm", "ci", "--prefer-offline", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"); err != nil {
		return &missingToolError{"npm could not download the TypeScript compiler; check its access to a registry: " + err.Error()}
	}
	for _, args := range [][]string{{"pkg", "set", "version=" + npmVersion(r.version)}, {"run", "build"}} {
		if err := r.runTool(ctx, dir, "npm", args...); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(filepath.Join(dir, "node_modules")); err != nil {
		return err
	}
	// npm packs the permissions that it finds, and these depend on the umask.
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return os.Chmod(path, 0o644)
	})
	if err != nil {
		return err
	}
	return r.runTool(ctx, dir, "npm", "pack", "--ignore-scripts", "--pack-destination", r.out)
}

// stageSources copies the sources below a directory of the repository, and returns the path of the copy. Files
// that git ignores, such as the results of earlier builds, stay out of it. Its pages have no links to other
// files, because a package index shows a README alone.
func (r *release) stageSources(ctx context.Context, dir string) (string, error) {
	sources, err := r.sources(ctx, dir)
	if err != nil {
		return "", err
	}
	for _, s := range sources {
		content, err := os.ReadFile(filepath.Join(r.root, s.Path()))
		if err != nil {
			return "", err
		}
		if isPage(s.Path()) {
			content = []byte(relink(r.root, s.Path(), string(content), nil))
		}
		if err := writeFile(filepath.Join(r.work, s.Path()), content); err != nil {
			return "", err
		}
	}
	return filepath.Join(r.work, dir), nil
}

// runTool runs a packaging tool in a directory, and gives it the time of the commit for the files that it packs.
func (r *release) runTool(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), fmt.Sprint("SOURCE_DATE_EPOCH=", r.time.Unix()), "npm_config_update_notifier=false")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run %s: %w\n%s", strings.Join(cmd.Args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
