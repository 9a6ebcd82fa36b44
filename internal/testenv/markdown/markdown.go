// Package markdown finds the headings and code blocks of a page, so that tests can run the manual's samples:
//
//	commands := markdown.Read(t, "../../docs/recovery.md").Section(t, "Recover from quorum loss").Code("sh")
//
// It understands only the syntax that the manual uses: headings that begin with # and fences of three
// backticks, which may be indented.
package markdown

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
)

// A Section is a whole page, or the part below one heading. Its prose and blocks include those of its subsections.
type Section struct {
	Title    string // the heading, or the name of the page
	Prose    string // the text outside code blocks
	Blocks   []Block
	Sections []*Section // the subsections at all depths, in page order

	level int // the number of # signs; 0 for a page
}

// A Block is a fenced code block.
type Block struct {
	Language string
	Code     string // without the fence's indentation; every line ends with a newline
	Line     int    // the line number at which the code starts
	Adjacent bool   // only blank lines separate it from the previous block
}

var (
	heading = regexp.MustCompile(`^(#+) (.*)`)
	fence   = regexp.MustCompile("^( *)```([^`]*)$")
)

// Read parses a file, and fails the test if it cannot.
func Read(t testing.TB, path string) *Section {
	t.Helper()
	text, err := os.ReadFile(path)
	testenv.Must(t, err)
	page, err := Parse(path, string(text))
	testenv.Must(t, err)
	return page
}

// Parse parses the text of a page. The name appears in error messages.
func Parse(name, text string) (*Section, error) {
	open := []*Section{{Title: name}} // the sections that contain the current line
	lines, adjacent := strings.SplitAfter(text, "\n"), false
	for i := 0; i < len(lines); i++ {
		if m := fence.FindStringSubmatch(lines[i]); m != nil {
			block := Block{Language: strings.TrimSpace(m[2]), Line: i + 2, Adjacent: adjacent}
			for i++; i < len(lines) && strings.TrimSpace(lines[i]) != "```"; i++ {
				block.Code += strings.TrimPrefix(lines[i], m[1])
			}
			if i == len(lines) {
				return nil, fmt.Errorf("%s:%d: the code block has no closing fence", name, block.Line)
			}
			for _, s := range open {
				s.Blocks = append(s.Blocks, block)
			}
			adjacent = true
			continue
		}
		if m := heading.FindStringSubmatch(lines[i]); m != nil {
			next := &Section{Title: strings.TrimSpace(m[2]), level: len(m[1])}
			open = slices.DeleteFunc(open, func(s *Section) bool { return s.level >= next.level })
			for _, s := range open {
				s.Sections = append(s.Sections, next)
			}
			open = append(open, next)
		}
		for _, s := range open {
			s.Prose += lines[i]
		}
		adjacent = adjacent && strings.TrimSpace(lines[i]) == ""
	}
	return open[0], nil
}

// Section returns the subsection with this heading. It fails the test unless there is exactly one.
func (s *Section) Section(t testing.TB, title string) *Section {
	t.Helper()
	found := slices.DeleteFunc(slices.Clone(s.Sections), func(sub *Section) bool { return sub.Title != title })
	if len(found) != 1 {
		t.Fatalf("%s has %d sections with the heading %q, want 1", s.Title, len(found), title)
	}
	return found[0]
}

// Code returns the code of the blocks in these languages, or of all blocks if no language is given.
func (s *Section) Code(languages ...string) []string {
	var code []string
	for _, b := range s.Blocks {
		if len(languages) == 0 || slices.Contains(languages, b.Language) {
			code = append(code, b.Code)
		}
	}
	return code
}

// First returns the first result of [Section.Code], and fails the test if there is none.
func (s *Section) First(t testing.TB, languages ...string) string {
	t.Helper()
	code := s.Code(languages...)
	if len(code) == 0 {
		t.Fatalf("%s has no code block in %q", s.Title, languages)
	}
	return code[0]
}
