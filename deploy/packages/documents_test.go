package main

import (
	"cmp"
	"compress/gzip"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/renderer/html"
)

// A tree has the content of each file that people get with a package, by path.
type tree map[string][]byte

// installedTrees returns what each kind of package contains.
func installedTrees(t *testing.T, r *release) map[string]tree {
	t.Helper()
	trees := map[string]tree{}
	for _, format := range []string{"deb", "rpm"} {
		contents, err := r.packageContents(testPlatform, format)
		if err != nil {
			t.Fatal(err)
		}
		trees[format] = tree{}
		for _, c := range contents {
			if c.Source != "" {
				trees[format][c.Destination] = []byte(read(t, c.Source))
			}
		}
	}
	if err := buildTarball(t.Context(), r, testPlatform); err != nil {
		t.Fatal(err)
	}
	archive, err := gzip.NewReader(strings.NewReader(read(t, filepath.Join(r.out, "coordd-v1.2.0-linux-amd64.tar.gz"))))
	if err != nil {
		t.Fatal(err)
	}
	trees["tarball"] = readTar(t, archive)
	for kind, client := range map[string]string{"wheel": "clients/python", "npm": "clients/typescript"} {
		dir, err := r.stageSources(t.Context(), client)
		if err != nil {
			t.Fatal(err)
		}
		trees[kind] = tree{"README.md": []byte(read(t, filepath.Join(dir, "README.md")))}
	}
	return trees
}

// has reports whether a file or a directory exists.
func (files tree) has(name string) bool {
	for file := range files {
		if file == name || strings.HasPrefix(file, name+"/") {
			return true
		}
	}
	return false
}

var (
	reference    = regexp.MustCompile(`<[^>]* (?:href|src)="([^"]*)"`)
	heading      = regexp.MustCompile(`<h\d>(.*)</h\d>`)
	notInAnchors = regexp.MustCompile(`<[^>]*>|&\w+;|[^\w-]`)
)

// render returns a page as HTML. The test finds the links there, and so does not depend on how relink finds them.
func (files tree) render(t *testing.T, page string) string {
	t.Helper()
	var out strings.Builder
	markdown := goldmark.New(goldmark.WithExtensions(extension.Table), goldmark.WithRendererOptions(html.WithUnsafe()))
	if err := markdown.Convert(files[page], &out); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// followLinks returns the links of all pages that lead to no file or no heading, and how many it has followed.
func (files tree) followLinks(t *testing.T) (dead []string, followed int) {
	t.Helper()
	rendered, anchors := map[string]string{}, map[string]bool{}
	for page := range files {
		if path.Ext(page) != ".md" {
			continue
		}
		rendered[page] = files.render(t, page)
		for _, m := range heading.FindAllStringSubmatch(rendered[page], -1) {
			anchors[page+"#"+notInAnchors.ReplaceAllString(strings.ReplaceAll(strings.ToLower(m[1]), " ", "-"), "")] = true
		}
	}
	for page, text := range rendered {
		for _, m := range reference.FindAllStringSubmatch(text, -1) {
			u, err := url.Parse(m[1])
			if err != nil {
				t.Fatalf("%s: %v", page, err)
			}
			if u.Scheme != "" {
				continue
			}
			followed++
			target := page
			if u.Path != "" {
				target = path.Join(path.Dir(page), u.Path)
			}
			if !files.has(target) || u.Fragment != "" && !anchors[target+"#"+u.Fragment] {
				dead = append(dead, path.Base(page)+": "+m[1])
			}
		}
	}
	slices.Sort(dead)
	return dead, followed
}

// Each link in the documents of each kind of package leads to a file and a heading of that package.
func TestLinks(t *testing.T) {
	for kind, files := range installedTrees(t, stagedRelease(t)) {
		dead, followed := files.followLinks(t)
		if len(dead) > 0 {
			t.Errorf("the %s has dead links:\n%s", kind, strings.Join(dead, "\n"))
		}
		if len(files) > 1 && followed < 50 {
			t.Errorf("the %s has only %d links", kind, followed)
		}
	}
}

// Each path below /usr/share/doc/coordd that the manual, the unit or a script names is installed.
func TestNamedPaths(t *testing.T) {
	installed := installedTrees(t, stagedRelease(t))["deb"]
	var texts []string
	for _, content := range installed {
		texts = append(texts, string(content))
	}
	texts = append(texts, read(t, "files/deb/postinst"), read(t, "files/rpm/post"))
	named := regexp.MustCompile(`/usr/share/doc/coordd/[\w./-]*\w`).FindAllString(strings.Join(texts, "\n"), -1)
	if len(named) < 3 {
		t.Errorf("only these paths were found: %q", named)
	}
	for _, name := range named {
		if !installed.has(name) {
			t.Errorf("%s is not installed", name)
		}
	}
}

// The packages contain every Kubernetes manifest and component, but not their tests.
func TestManifestsAreInstalled(t *testing.T) {
	trees := installedTrees(t, stagedRelease(t))
	const examples = "/usr/share/doc/coordd/examples"
	err := fs.WalkDir(os.DirFS(".."), "kubernetes", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		for kind, dir := range map[string]string{"deb": examples, "rpm": examples, "tarball": "coordd-v1.2.0-linux-amd64"} {
			if got, want := trees[kind].has(path.Join(dir, name)), path.Ext(name) != ".go"; got != want {
				t.Errorf("the %s contains %s: got %t, want %t", kind, name, got, want)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// repositoryWith returns a git repository with the given files, and the READMEs that each release needs.
func repositoryWith(t *testing.T, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	if _, err := git(t.Context(), root, "init"); err != nil {
		t.Fatal(err)
	}
	for _, m := range []map[string]string{{"README.md": "", "clients/python/README.md": "", "clients/typescript/README.md": ""}, files} {
		for name, content := range m {
			if err := writeFile(filepath.Join(root, name), []byte(content)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return root
}

func TestRelink(t *testing.T) {
	cases := []struct{ source, archive, deb string }{ // an empty result is the same as the one before
		{source: "[b](b.md#two), [here](#one), [web](https://example.com/a.md) ![picture](images/p.png)"},
		{source: "`f[T](../lock)`\n```\ng[T](../lock)\n```"},
		{"[rules](../deploy/monitoring/r.yml)", "[rules](../monitoring/r.yml)", "[rules](examples/monitoring/r.yml)"},
		{"[manifests](../deploy/kubernetes/)", "[manifests](../kubernetes)", "[manifests](examples/kubernetes)"},
		{source: "[patterns](../examples/README.md#saga)", archive: "[patterns](examples.md#saga)"},
		{source: "[the `[]Hold`\ntype](../lock/lock.go#L1)", archive: "the `[]Hold`\ntype (`lock/lock.go` in the sources)"},
		{source: "[`lock`](../lock)", archive: "`lock` (in the sources)"},
	}
	source, archive, deb := "# One", "# One", "# One"
	for _, c := range cases {
		source += "\n\n" + c.source
		archive += "\n\n" + cmp.Or(c.archive, c.source)
		deb += "\n\n" + cmp.Or(c.deb, c.archive, c.source)
	}
	trees := installedTrees(t, stagedReleaseOf(t, repositoryWith(t, map[string]string{
		"docs/a.md": source, "docs/b.md": "# Two", "docs/images/p.png": "", "lock/lock.go": "",
		"deploy/monitoring/r.yml": "", "deploy/kubernetes/tls/s.yaml": "",
		"examples/README.md":       "# Saga\n[back](../docs/a.md#one), [further](../CHANGELOG.md)",
		"CHANGELOG.md":             "[manual](docs)",
		"clients/python/README.md": "[the manual](../../docs/a.md)",
	})))
	for _, c := range []struct{ kind, page, want string }{
		{"tarball", "coordd-v1.2.0-linux-amd64/docs/a.md", archive},
		{"deb", "/usr/share/doc/coordd/a.md", deb},
		{"rpm", "/usr/share/doc/coordd/a.md", deb},
		{"wheel", "README.md", "the manual (`docs/a.md` in the sources)"},
	} {
		if got := string(trees[c.kind][c.page]); got != c.want {
			t.Errorf("the %s has\n%s\nwant\n%s", c.kind, got, c.want)
		}
		if dead, _ := trees[c.kind].followLinks(t); len(dead) > 0 {
			t.Errorf("the %s has the dead links %q", c.kind, dead)
		}
	}
}

// The check finds links that are dead in the repository, and the kinds of links that relink does not rewrite.
func TestDeadLinksAreFound(t *testing.T) {
	root := repositoryWith(t, map[string]string{
		"docs/a.md":    "[a](gone.md) [b](#gone) [c][c] <img src=\"../lock/p.png\">\n\n[c]: ../lock/lock.go",
		"lock/lock.go": "", "lock/p.png": "",
	})
	dead, _ := installedTrees(t, stagedReleaseOf(t, root))["deb"].followLinks(t)
	if want := []string{"a.md: #gone", "a.md: ../lock/lock.go", "a.md: ../lock/p.png", "a.md: gone.md"}; !slices.Equal(dead, want) {
		t.Errorf("found %q, want %q", dead, want)
	}
}

func TestPagesWithTheSameName(t *testing.T) {
	root := repositoryWith(t, map[string]string{"docs/examples.md": "[a](../examples/README.md)", "examples/README.md": ""})
	_, err := (&release{commit: &commit{root: root}}).findDocuments(t.Context())
	wantError(t, err, "already have a page docs/examples.md")
}
