package manpage

import "strings"

// A roff builds a page in man(7) format.
type roff struct{ strings.Builder }

// escape escapes the characters that are special in roff. It also escapes those that roff would replace with
// typographic variants, because users could not paste the variants into a shell.
func escape(text string) string {
	return strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`).Replace(text)
}

// line adds a line of text.
func (r *roff) line(text string) {
	if strings.HasPrefix(text, ".") {
		r.WriteString(`\&`) // otherwise roff would treat the line as a macro call
	}
	r.WriteString(escape(text) + "\n")
}

// macro adds a line that calls the named macro with the given arguments.
func (r *roff) macro(name string, args ...string) {
	r.WriteString(name)
	for _, arg := range args {
		r.WriteString(` "` + strings.ReplaceAll(escape(arg), `"`, `\(dq`) + `"`)
	}
	r.WriteByte('\n')
}

// item adds an entry of a list.
func (r *roff) item(term, text string) {
	r.macro(".TP")
	r.macro(".B", term)
	r.line(text)
}

// text adds the given text as paragraphs. Indented lines become literal blocks.
func (r *roff) text(text string) {
	var indented []string
	flush := func() {
		if block := strings.TrimRight(strings.Join(indented, "\n"), "\n "); block != "" {
			r.literal(block)
			r.macro(".PP")
		}
		indented = nil
	}
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		blank := strings.TrimSpace(line) == ""
		switch {
		case strings.HasPrefix(line, " "), strings.HasPrefix(line, "\t"), blank && len(indented) > 0:
			indented = append(indented, line)
		case blank:
			r.macro(".PP")
		default:
			flush()
			r.line(line)
		}
	}
	flush()
}

// literal adds lines that are printed as they are, in a monospace font. Their common indentation
// is replaced with the page's.
func (r *roff) literal(text string) {
	lines := strings.Split(strings.ReplaceAll(strings.TrimRight(text, "\n"), "\t", "    "), "\n")
	common := -1
	for _, line := range lines {
		if trimmed := strings.TrimLeft(line, " "); trimmed != "" && (common < 0 || len(line)-len(trimmed) < common) {
			common = len(line) - len(trimmed)
		}
	}
	r.macro(".EX")
	for _, line := range lines {
		r.line(line[min(max(common, 0), len(line)):])
	}
	r.macro(".EE")
}
