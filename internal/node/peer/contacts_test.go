package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/raftstore"
)

// A node remembers the name of a member that is down, also after a restart, and forgets that it has heard from
// it.
func TestContact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		b := startNode(t, n, "b:1", "c1", nil)
		members := []raftstore.Member{{ID: b.id(), Address: "b:1"}, {ID: "n9", Address: "nowhere:1"}}
		a := startNode(t, n, "a:1", "c1", func(c *MuxConfig) { c.Members = func() []raftstore.Member { return members } })
		if c, heard := a.Contact(b.id()); c != (Contact{}) || !heard.IsZero() {
			t.Errorf("before the first answer: %+v, heard at %v", c, heard)
		}
		if _, err := a.NodeInfo(t.Context(), "b:1", ""); err != nil {
			t.Fatal(err)
		}
		want := Contact{Name: "name", ClientAddress: "client-b:1"}
		if c, heard := a.Contact(b.id()); c != want || !heard.Equal(time.Now()) {
			t.Errorf("after an answer: %+v, heard at %v, want %+v", c, heard, want)
		}
		if err := a.storeContacts(members); err != nil {
			t.Fatal(err)
		}
		a.recordNoResponse(t.Context(), "b:1")
		if c, heard := a.Contact(b.id()); c != want || !heard.IsZero() {
			t.Errorf("after silence: %+v, heard at %v", c, heard)
		}
		r, err := readRecord(a.cfg.Identity.Dir())
		if err != nil || len(r.Contacts) != 1 || r.Contacts[b.id()] != want {
			t.Errorf("the record has %v, %v", r.Contacts, err)
		}
	})
}
