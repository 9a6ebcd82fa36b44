package rights

import (
	"regexp"
	"strings"
	"unicode"
)

// A pattern widens a deny rule. It matches additional names, beyond the rule's literal name or prefix.
type pattern struct {
	head string         // the literal prefix of all matching names
	rest *regexp.Regexp // matches the text after head; nil if the name must equal head
}

var (
	// wildcards matches shell wildcards. Braces without a comma are literal, because Redis keys often contain them.
	wildcards = regexp.MustCompile(`\*\*/|\*+|\?|\[[^\[\]]+\]|\{[^{}]*,[^{}]*\}`)

	spacedSeparator = regexp.MustCompile(`\pZ*([/*])\pZ*`)
)

// tidy removes invisible characters from a name, as well as whitespace at either end or next to a slash or star. It
// replaces any other whitespace with a plain space.
func tidy(name string) string {
	name = strings.Map(func(c rune) rune {
		switch {
		case unicode.In(c, unicode.Cf, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point):
			return -1
		case unicode.IsSpace(c):
			return ' '
		}
		return c
	}, name)
	return spacedSeparator.ReplaceAllString(strings.TrimSpace(name), "$1")
}

// intended returns the name that the rule's author most likely meant.
func intended(k Kind, name string) string {
	switch name = tidy(name); {
	case k == Cluster:
		return "*"
	case k == Session:
		return strings.ToLower(name)
	case strings.HasSuffix(name, "/"):
		return name + "*"
	}
	return name
}

// hasWildcards reports whether a name contains wildcards other than a trailing star.
func hasWildcards(name string) bool { return wildcards.MatchString(strings.TrimSuffix(name, "*")) }

func newPattern(name string) *pattern {
	first := wildcards.FindStringIndex(name)
	if first == nil {
		return &pattern{head: name}
	}
	return &pattern{name[:first[0]], regexp.MustCompile(`^(?s:` + expression(name[first[0]:]) + `)$`)}
}

// expression translates a name with wildcards to a valid regular expression. Each wildcard also matches its own
// literal text.
func expression(name string) string {
	at := wildcards.FindStringIndex(name)
	if at == nil {
		return regexp.QuoteMeta(name)
	}
	wildcard := name[at[0]:at[1]]
	choices := []string{regexp.QuoteMeta(wildcard)}
	switch {
	case wildcard == "**/":
		choices = []string{".*/", ""}
	case wildcard[0] == '*':
		choices = []string{".*"}
	case wildcard == "?":
		choices = []string{"."}
	case wildcard[0] == '{':
		for choice := range strings.SplitSeq(wildcard[1:len(wildcard)-1], ",") {
			choices = append(choices, expression(strings.TrimSpace(choice)))
		}
	default:
		class := strings.Replace(wildcard, "[!", "[^", 1)
		if _, err := regexp.Compile(class); err == nil {
			choices = append(choices, class)
		}
	}
	return regexp.QuoteMeta(name[:at[0]]) + "(?:" + strings.Join(choices, "|") + ")" + expression(name[at[1]:])
}

func (p *pattern) matches(name string) bool {
	if p.rest == nil {
		return name == p.head
	}
	rest, ok := strings.CutPrefix(name, p.head)
	return ok && p.rest.MatchString(rest)
}

// mayBeginWith reports whether a name with this prefix could match. It treats the first wildcard as a star.
func (p *pattern) mayBeginWith(prefix string) bool {
	return strings.HasPrefix(p.head, prefix) || p.rest != nil && strings.HasPrefix(prefix, p.head)
}
