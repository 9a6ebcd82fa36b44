package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// documents are the files of the repository that packages and archives contain: the manual, the manifests
// for Kubernetes, and the files for monitoring.
type documents struct {
	root  string            // directory of the repository
	files map[string]string // names in the staging directory, by path in the repository
	dirs  map[string]string // likewise for the directories of these files
}

// findDocuments returns the files of three directories, README.md, and each page that these link to.
func (r *release) findDocuments(ctx context.Context) (*documents, error) {
	d := &documents{root: r.root, files: map[string]string{}, dirs: map[string]string{}}
	for from, to := range map[string]string{"docs": "docs", "deploy/monitoring": "monitoring", "deploy/kubernetes": "kubernetes"} {
		sources, err := r.sources(ctx, from)
		if err != nil {
			return nil, err
		}
		for _, s := range sources {
			file := s.Path()
			if strings.Contains(path.Base(file), ".test.") || path.Ext(file) == ".go" {
				continue
			}
			d.files[file] = to + strings.TrimPrefix(file, from)
			for dir := path.Dir(file); strings.HasPrefix(dir, from); dir = path.Dir(dir) {
				d.dirs[dir] = to + strings.TrimPrefix(dir, from)
			}
		}
	}
	d.files["README.md"] = path.Join("docs", "overview.md") // docs/README.md is the index
	return d, d.addLinkedPages()
}

// addLinkedPages adds the pages that lie elsewhere in the repository to the directory of the manual. There
// examples/README.md is examples.md, and client/testdata/sync.md would be client-testdata-sync.md.
func (d *documents) addLinkedPages() error {
	for unread := slices.Sorted(maps.Keys(d.files)); len(unread) > 0; unread = unread[1:] {
		if !isPage(unread[0]) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(d.root, unread[0]))
		if err != nil {
			return err
		}
		for _, l := range findLinks(d.root, unread[0], string(text)) {
			if _, known := d.files[l.target]; known || !isPage(l.target) {
				continue
			}
			name := "docs/" + strings.ReplaceAll(strings.Replace(l.target, "/README.md", ".md", 1), "/", "-")
			if slices.Contains(slices.Collect(maps.Values(d.files)), name) {
				return fmt.Errorf("%s links to %s, but the packages already have a page %s; rename one of them", unread[0], l.target, name)
			}
			d.files[l.target], unread = name, append(unread, l.target)
		}
	}
	return nil
}

func isPage(file string) bool { return path.Ext(file) == ".md" }

// write copies the documents into a directory, under their staged names. place tells where a staged name is
// after the installation; the links of the pages then lead there.
func (d *documents) write(dir string, place func(staged string) string) error {
	placed := map[string]string{}
	for _, names := range []map[string]string{d.files, d.dirs} {
		for file, name := range names {
			placed[file] = place(name)
		}
	}
	for file, name := range d.files {
		content, err := os.ReadFile(filepath.Join(d.root, file))
		if err != nil {
			return err
		}
		if isPage(file) {
			content = []byte(relink(d.root, file, string(content), placed))
		}
		if err := writeFile(filepath.Join(dir, name), content); err != nil {
			return err
		}
	}
	return nil
}

// A link leads from a page to another file or a directory of the repository.
type link struct {
	start, end int    // offsets in the page
	label      string // between the brackets
	isImage    bool
	target     string // path in the repository
	fragment   string // empty, or # and the name of a heading
}

// codeOrLink matches an inline link of Markdown. It also matches code, so that nothing in code counts as a link.
var codeOrLink = regexp.MustCompile("(?s)```.*?```|``.*?``|`[^`]*`|" + `!?\[((?:[^][` + "`]|`[^`]*`" + `)*)\]\(([^)#\s]+)(#[^)\s]*)?\)`)

// findLinks returns the links of a page, which is a path in the repository at root.
func findLinks(root, page, text string) []link {
	var links []link
	for _, m := range codeOrLink.FindAllStringSubmatchIndex(text, -1) {
		if m[2] < 0 {
			continue
		}
		l := link{start: m[0], end: m[1], label: text[m[2]:m[3]], isImage: text[m[0]] == '!', fragment: text[m[5] : m[1]-1]}
		l.target = path.Join(path.Dir(page), text[m[4]:m[5]])
		if _, err := os.Stat(filepath.Join(root, l.target)); err == nil { // else it is a URL
			links = append(links, l)
		}
	}
	return links
}

// relink returns the text of a page for a package. placed has the paths that files of the repository have
// there. A link to any other file becomes plain text that names the file, because the sources have no URL.
func relink(root, page, text string, placed map[string]string) string {
	for _, l := range slices.Backward(findLinks(root, page, text)) {
		text = text[:l.start] + l.rewritten(placed[page], placed[l.target]) + text[l.end:]
	}
	return text
}

// rewritten returns the link for a page and a target at the given paths. target is empty if it is not there.
func (l link) rewritten(page, target string) string {
	relative, err := filepath.Rel(path.Dir(page), target)
	switch {
	case target != "" && err == nil && l.isImage:
		return fmt.Sprintf("![%s](%s)", l.label, filepath.ToSlash(relative))
	case target != "" && err == nil:
		return fmt.Sprintf("[%s](%s%s)", l.label, filepath.ToSlash(relative), l.fragment)
	case strings.Trim(l.label, "`/") == l.target:
		return fmt.Sprintf("`%s` (in the sources)", l.target)
	default:
		return fmt.Sprintf("%s (`%s` in the sources)", l.label, l.target)
	}
}
