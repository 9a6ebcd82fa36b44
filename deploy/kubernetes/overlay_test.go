package kubernetes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
)

// overlay returns a new directory that contains a kustomization.yaml and a link to the deploy directory.
func overlay(t *testing.T, kustomization string) string {
	t.Helper()
	dir := t.TempDir()
	testenv.Must(t, os.Symlink(repository(t, "deploy"), dir+"/deploy"))
	write(t, dir+"/kustomization.yaml", kustomization)
	return dir
}

// with returns a kustomization that adds components to the tls variant.
func with(components ...string) string {
	text := "resources: [deploy/kubernetes/tls]\n"
	if len(components) > 0 {
		text += "components:\n"
	}
	for _, name := range components {
		text += "- deploy/kubernetes/components/" + name + "\n"
	}
	return text
}

// components returns the names of all components.
func components(t *testing.T) (names []string) {
	t.Helper()
	entries, err := os.ReadDir("components")
	testenv.Must(t, err)
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

// combinations returns every subset of the components.
func combinations(t *testing.T) [][]string {
	t.Helper()
	subsets := [][]string{nil}
	for _, name := range components(t) {
		for _, subset := range subsets {
			subsets = append(subsets, append([]string{name}, subset...))
		}
	}
	return subsets
}

// block returns the first code block in docs/kubernetes.md that contains the text.
func block(t *testing.T, text string) string {
	t.Helper()
	for _, code := range markdown.Read(t, repository(t, "docs/kubernetes.md")).Code() {
		if strings.Contains(code, text) {
			return code
		}
	}
	t.Fatalf("docs/kubernetes.md has no code block that contains %q", text)
	return ""
}

// repository returns the absolute path of a file in the repository.
func repository(t *testing.T, file string) string {
	t.Helper()
	path, err := filepath.Abs("../../" + file)
	testenv.Must(t, err)
	return path
}

func read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	testenv.Must(t, err)
	return string(content)
}

func write(t *testing.T, path, content string) {
	t.Helper()
	testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o600))
}
