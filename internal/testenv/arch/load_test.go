package arch

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"
)

const module = "coordd.dev/"

// allModules match the packages of the product, the tests and the examples.
var allModules = []string{"./...", "./test/...", "./examples/..."}

// A listed package is one package in the output of go list.
type listed struct {
	ImportPath string
	Dir        string
	Export     string // file with its exported types
	GoFiles    []string
	Imports    []string
	ImportMap  map[string]string // for the packages that the standard library vendors
	Standard   bool
	DepOnly    bool
	Module     *struct{ Path, Version string }
}

// relativePath returns the path of the package within the module.
func (p listed) relativePath() string { return strings.TrimPrefix(p.ImportPath, module) }

// list runs go list in the root directory of the module.
func list(t *testing.T, args ...string) []listed {
	t.Helper()
	const fields = "-json=ImportPath,Dir,Export,GoFiles,Imports,ImportMap,Standard,DepOnly,Module"
	// With -trimpath, -export reuses the packages that make has compiled.
	cmd := exec.Command("go", append([]string{"list", "-trimpath", "-buildvcs=false", fields}, args...)...)
	cmd.Dir = "../../.."
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list %v: %v\n%s", args, err, &stderr)
	}
	var packages []listed
	dec := json.NewDecoder(bytes.NewReader(out))
	for {
		var p listed
		err := dec.Decode(&p)
		if errors.Is(err, io.EOF) {
			return packages
		}
		if err != nil {
			t.Fatalf("decode go list: %v", err)
		}
		packages = append(packages, p)
	}
}
