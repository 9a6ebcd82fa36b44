package shell_test

import (
	"os/exec"
	"strings"
	"testing"
	"unicode"

	"coordd.dev/internal/display/shell"
	"coordd.dev/internal/testenv"
)

func TestOperand(t *testing.T) {
	for name, want := range map[string]string{
		"orders/42": "orders/42", "mail&sms": "'mail&sms'", "it's": `'it'\''s'`, "-n": "-- '-n'", "": "''",
	} {
		if got := shell.Operand(name); got != want {
			t.Errorf("%q is quoted as %s, want %s", name, got, want)
		}
	}
}

func TestShellsPassTheNameOn(t *testing.T) {
	testenv.Needs(t, "bash")
	for _, name := range []string{
		"jobs$(echo${IFS}ran)", "`echo ran`", "a  b", "*", "~", "{a,b}", `back\`, `\'; echo ran; '`, `"!!"`, "#", "größe",
		"right\u202eleft", "no\u00a0break", "\x1b[2J", "\xff", strings.Repeat("x", 256),
	} {
		quoted := shell.Quote(name)
		if strings.ContainsFunc(quoted, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("%q can act on a terminal", quoted)
		}
		for _, program := range []string{"sh", "bash"} {
			if out, err := exec.CommandContext(t.Context(), program, "-c", "printf '[%s]' "+quoted).Output(); string(out) != "["+name+"]" {
				t.Errorf("%s reads %s as %q, %v", program, quoted, out, err)
			}
		}
	}
}
