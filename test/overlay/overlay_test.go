package overlay_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/overlay"
)

// writeModule writes a small module.
func writeModule(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":  "module small\n\ngo 1.24\n",
		"main.go": "package main\n\nfunc main() { println(a, b, c()) }\n\nconst a, b = 1, 2\n",
		"c.go":    "package main\n\nfunc c() int { return 3 }\n",
	} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// One file is edited twice, one is replaced, and one is new. The source tree does not change.
func TestWrite(t *testing.T) {
	root := writeModule(t)
	list, err := overlay.Write(root, t.TempDir(), []overlay.Edit{
		{File: "main.go", Old: "= 1, 2", New: "= 10, 20"},
		{File: "main.go", Old: "10", New: "100"},
		{File: "c.go", New: "package main\n\nimport \"small/inner\"\n\nfunc c() int { return inner.D }\n"},
		{File: "inner/d.go", New: "package inner\n\nconst D = 30\n"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if out, err := run(t, root, "-overlay", list); err != nil || out != "100 20 30" {
		t.Errorf("the edited program prints %q, %v, want 100 20 30", out, err)
	}
	if out, err := run(t, root); err != nil || out != "1 2 3" {
		t.Errorf("the program without the overlay prints %q, %v, want 1 2 3", out, err)
	}
}

func run(t *testing.T, root string, flags ...string) (string, error) {
	t.Helper()
	testenv.System(t)
	cmd := exec.CommandContext(t.Context(), "go", append(append([]string{"run"}, flags...), ".")...)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func TestApplyRefusesEdit(t *testing.T) {
	root := writeModule(t)
	for _, c := range []struct{ file, old, want string }{
		{"main.go", "= 7", "0 times"},
		{"main.go", "a", "times, want once"},
		{"none.go", "a", "no such file"},
	} {
		_, err := overlay.Apply(root, []overlay.Edit{{File: c.file, Old: c.old, New: "b"}})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("edit %q in %s: %v, want %q", c.old, c.file, err, c.want)
		}
	}
}

func TestRoot(t *testing.T) {
	root, err := overlay.Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(root, "test", "overlay", "overlay_test.go")); err != nil {
		t.Error(err)
	}
	t.Chdir(t.TempDir())
	if root, err := overlay.Root(t.Context()); err == nil {
		t.Errorf("Root returns %s outside of a module", root)
	}
}
