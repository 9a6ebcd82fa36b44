package rights

import (
	"regexp"
	"strings"
	"unicode"
)

// A pattern has the names that a deny rule stands for beyond its literal name or prefix.
type pattern struct {
	head string         // all these names begin with it
	rest *regexp.Regexp // matches what follows; nil if nothing does
}

var (
	// wildcards matches the wildcards of a shell. Braces without a comma are ordinary in keys of Redis.
	wildcards = regexp.MustCompile(`\*\*/|\*+|\?|\[[^\[\]]+\]|\{[^{}]*,[^{}]*\}`)

	spacedSeparator = regexp.MustCompile(`\pZ*([/*])\pZ*`)
)

// tidy returns a name without invisible characters, and without white space at its ends and beside slashes
// and stars. Other white space becomes a plain space.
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

// intended returns the name that the author of a rule has most likely meant.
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

// hasWildcards reports whether a name has other wildcards than the star of a prefix.
func hasWildcards(name string) bool { return wildcards.MatchString(strings.TrimSuffix(name, "*")) }

func newPattern(name string) *pattern {
	first := wildcards.FindStringIndex(name)
	if first == nil {
		return &pattern{head: name}
	}
	return &pattern{name[:first[0]], regexp.MustCompile(`^(?s:` + expression(name[first[0]:]) + `)$`)}
}

// expression translates a name with wildcards to a valid regular expression. Each wildcard also matches itself.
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

// mayBeginWith reports whether a name with this prefix may match. It takes the first wildcard for a star.
func (p *pattern) mayBeginWith(prefix string) bool {
	return strings.HasPrefix(p.head, prefix) || p.rest != nil && strings.HasPrefix(prefix, p.head)
}
