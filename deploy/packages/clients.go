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
	"strconv"
	"strings"
)

// findFlit returns a Python that has flit_core. The packages of a distribution serve only its own Python,
// which need not be the first in PATH.
func findFlit(ctx context.Context) (python string, err error) {
	for _, python := range []string{"python3", "/usr/bin/python3"} {
		if exec.CommandContext(ctx, python, "-c", "import flit_core.wheel").Run() == nil {
			return python, nil
		}
	}
	return "", errors.New("it needs Python 3 with flit_core: run `apt install flit` or `pip install flit_core`")
}

func checkFlit(ctx context.Context) error {
	_, err := findFlit(ctx)
	return err
}

func checkNPM(context.Context) error {
	if _, err := exec.LookPath("npm"); err != nil {
		return errors.New("it needs Node.js 20 or later and npm: run `apt install nodejs npm`")
	}
	return nil
}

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
	const unset = `version = "0.0.0"`
	before, after, found := strings.Cut(string(text), unset)
	if !found {
		return fmt.Errorf("set the version: pyproject.toml must have the line %s", unset)
	}
	if err := os.WriteFile(project, []byte(before+"version = "+strconv.Quote(pythonVersion(r.version))+after), 0o644); err != nil {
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
	for _, args := range [][]string{
		{"ci", "--prefer-offline", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"},
		{"pkg", "set", "version=" + npmVersion(r.version)},
		{"run", "build"},
	} {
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
// that git ignores, such as the results of earlier builds, stay out of it.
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
		to := filepath.Join(r.work, s.Path())
		if err := errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, content, 0o644)); err != nil {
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
