package session

import (
	"cmp"
	"iter"
	"strings"

	"coordd.dev/internal/core"
)

// A Source identifies the elements that one session holds from one channel.
type Source struct {
	Session core.SessionID
	Channel string
}

// Compare orders sources by session and channel.
func (a Source) Compare(b Source) int {
	return cmp.Or(cmp.Compare(a.Session, b.Session), strings.Compare(a.Channel, b.Channel))
}

// AddHeldBytes adds n to the size of the elements that a session holds from a channel. Pass a negative
// n when a hold ends. The elements themselves are stored in their channel.
func (t *Table) AddHeldBytes(from Source, n int) {
	if n == 0 {
		return
	}
	t.modify(from.Session).heldBytes += int64(n)
	if held, _ := t.heldBytes.Get(from); held+int64(n) == 0 {
		t.heldBytes.Delete(from)
	} else {
		t.heldBytes.Put(from, held+int64(n))
	}
}

// HeldBytes yields the size of the held elements of each source, omitting zeros.
func (t *Table) HeldBytes() iter.Seq2[Source, int64] { return t.heldBytes.All() }

// AtHeldLimit reports whether a session must release an element before it can hold another one from a
// channel. The limit does not apply to sessions without a stream.
//
// A channel reaches its limit when it uses as much of MaxHeldBytes as remains free. This is the
// dynamic threshold scheme for shared buffers (Choudhury and Hahne, 1998). A busy channel therefore
// leaves room for the channels that its jobs depend on.
func (t *Table) AtHeldLimit(from Source) bool {
	st, _ := t.State(from.Session)
	held, _ := t.heldBytes.Get(from)
	return st.Epoch != 0 && held >= MaxHeldBytes-st.heldBytes
}
