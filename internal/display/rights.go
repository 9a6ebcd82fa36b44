package display

import "fmt"

// Decision returns the lines that answer whether a principal has a right. rule is empty if none matches.
func Decision(allowed bool, reason, rule string, line int) string {
	s := "no\n"
	if allowed {
		s = "yes\n"
	}
	s += Sanitize(reason) + "\n"
	if rule != "" {
		s += fmt.Sprintf("line %d: %s\n", line, Sanitize(rule))
	}
	return s
}
