package figure

import (
	"embed"
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
)

//go:embed templates
var templateFiles embed.FS

//go:embed figure.css
var stylesheet string

//nolint:gochecknoglobals // The embedded templates never change, and parsing them costs more than a drawing.
var templates = sync.OnceValues(func() (*template.Template, error) {
	return template.ParseFS(templateFiles, "templates/*.html")
})

// Stylesheet returns the CSS of all figures. It uses the console's colour variables.
func Stylesheet() []byte { return []byte(stylesheet) }

// Links provides the URLs of the pages that a figure links to. A nil function or an empty result means no link.
type Links struct {
	Object  func(coordv1.Kind, string) string
	Session func(uint64) string
}

func (l Links) object(kind coordv1.Kind, name string) string {
	if l.Object == nil || name == "" {
		return ""
	}
	return l.Object(kind, name)
}

func (l Links) session(id uint64) string {
	if l.Session == nil || id == 0 {
		return ""
	}
	return l.Session(id)
}

func render(name string, data any) (template.HTML, error) {
	t, err := templates()
	if err != nil {
		return "", fmt.Errorf("parse figure templates: %w", err)
	}
	var b strings.Builder
	if err := t.ExecuteTemplate(&b, name, data); err != nil {
		return "", fmt.Errorf("draw %s: %w", name, err)
	}
	return template.HTML(b.String()), nil
}

// attributes formats an element's coordinates. One template action for all of them is several times faster
// than one per coordinate. The result is not escaped, so format must consist of constants.
func attributes[N int | float64](format string, numbers ...N) template.HTMLAttr {
	args := make([]any, len(numbers))
	for i, n := range numbers {
		args[i] = n
	}
	return template.HTMLAttr(fmt.Sprintf(format, args...))
}

// A path collects the commands of an SVG path.
type path []byte

// add appends a command, with numbers rounded to tenths.
func (p *path) add(command byte, numbers ...float64) {
	*p = append(*p, command)
	for i, n := range numbers {
		if i > 0 {
			*p = append(*p, ' ')
		}
		*p = strconv.AppendFloat(*p, math.Round(n*10)/10, 'f', -1, 64)
	}
}

func (p *path) attribute() template.HTMLAttr { return template.HTMLAttr(`d="` + string(*p) + `"`) }
