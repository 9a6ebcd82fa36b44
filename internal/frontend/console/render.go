package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/display"
	"coordd.dev/internal/frontend/console/figure"
)

//go:embed templates static
var embedded embed.FS

// A files value holds the parsed templates and the static files.
type files struct {
	templates map[string]*template.Template // keyed by file name, without .html
	static    map[string][]byte             // keyed by file name
	version   string                        // a hash of the static files, added to their URLs for cache busting
}

// loadFiles parses the embedded files. It panics if one is invalid, which any page test would detect.
func loadFiles() *files {
	f := &files{templates: map[string]*template.Template{}, static: map[string][]byte{}}
	sum := sha256.New()
	for _, name := range embeddedNames("static/*") {
		data, _ := embedded.ReadFile(name) // cannot fail, because the name comes from the same file system
		if path.Ext(name) == ".css" {
			data = slices.Concat(data, figure.Stylesheet())
		}
		f.static[path.Base(name)] = data
		sum.Write(data)
	}
	f.version = hex.EncodeToString(sum.Sum(nil)[:8])
	layout := template.Must(template.New("").Funcs(template.FuncMap{
		"static": func(name string) string { return Path + "static/" + name + "?v=" + f.version },
		"count":  display.Count,
	}).ParseFS(embedded, "templates/layout/*.html"))
	for _, name := range embeddedNames("templates/*.html") {
		f.templates[strings.TrimSuffix(path.Base(name), ".html")] = template.Must(template.Must(layout.Clone()).ParseFS(embedded, name))
	}
	return f
}

func embeddedNames(pattern string) []string {
	names, _ := fs.Glob(embedded, pattern) // only a malformed pattern fails
	return names
}

// serveStatic serves the stylesheet, the script and the icon. They are the same for everybody.
func (c *Console) serveStatic(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	data, ok := c.files().static[name]
	if !ok {
		http.NotFound(w, r)
		return
	}
	if r.URL.Query().Get("v") == c.files().version {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(data))
}

// render returns a part of a page: "page" for the whole document, or "live" for the part that changes.
func (c *Console) render(v *view, page, part string) ([]byte, error) {
	var b bytes.Buffer
	if err := c.files().templates[page].ExecuteTemplate(&b, part, v); err != nil {
		return nil, fmt.Errorf("render %s: %w", page, err)
	}
	return b.Bytes(), nil
}

// write renders a whole page and sends it as the response.
func (c *Console) write(w http.ResponseWriter, r *http.Request, v *view, page string) {
	document, err := c.render(v, page, "page")
	if err != nil {
		c.cfg.Logger.ErrorContext(r.Context(), "failed to render console page", "err", err)
		http.Error(w, "The console failed to render this page. Please report this bug, and include the error from the node's log.", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(ioTimeout))
	if v.Problem != nil {
		w.WriteHeader(cmp.Or(v.Problem.status, http.StatusOK))
	}
	_, _ = w.Write(document) // fails if the browser has disconnected
}

// writeProblem responds with a page that shows only a problem.
func (c *Console) writeProblem(w http.ResponseWriter, r *http.Request, v *view, p *problem) {
	v.Title, v.Problem, v.SignedIn, v.menu = http.StatusText(p.status), p, v.User.Check() == nil, noMenuItem
	c.write(w, r, v, "done")
}
