package inspect

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A later page is at least as wide as the one before, although the table does not keep earlier rows.
func TestPagedTable(t *testing.T) {
	var b bytes.Buffer
	c := &pagedTable{w: &b}
	c.row("NAME", "HOLDER", "HELD")
	c.row("größer", "a", "1s")
	_ = c.flush()
	c.row("x", "somebody", "2s")
	_ = c.flush()
	c.row("NAME", "EMPTY", "HELD")
	c.row("x", "-", "1s")
	c.dropEmpty()
	_ = c.flush()
	want := `NAME     HOLDER   HELD
größer   a        1s
x        somebody   2s
NAME     HELD
x        1s
`
	if d := cmp.Diff(want, b.String()); d != "" {
		t.Error(d)
	}
}
