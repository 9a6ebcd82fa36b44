package latch_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
	"coordd.dev/latch"
)

// Snapshots contain this encoding, and nodes compare the hash. Neither may change.
func TestEncodingOfGroups(t *testing.T) {
	r := latch.NewGroups()
	r.Add(2, group("a"), 300, 7)
	r.Add(3, group("a"), 1, 8)
	r.Add(3, group("b"), 1, 9)
	r.Leave(3)
	want := []string{"01", "04016107" + "02d804", "02", "040161", "040162"}
	if got := hex(saved(t, r.Save)); !slices.Equal(got, want) {
		t.Errorf("the records are %v, want %v", got, want)
	}
	if got, want := r.Sum(), uint64(0x785b0013ab071793); got != want {
		t.Errorf("the hash is %#x, want %#x", got, want)
	}
}

// Snapshots contain this encoding, and nodes compare the hash. Neither may change.
func TestEncodingOfOnces(t *testing.T) {
	r := latch.NewOnces()
	r.Commit(id(1), run("a"), 0, nil)
	r.Commit(id(2), run("b"), 0, nil)
	r.Commit(id(3), run("c"), 0, nil)
	r.Complete(id(1), once("a"), "v", latch.Returned)
	r.Complete(id(2), once("b"), "", latch.Panicked)
	want := []string{"02", "050161" + "02" + "0176", "050162" + "04" + "00"}
	if got := hex(saved(t, r.Save)); !slices.Equal(got, want) {
		t.Errorf("the records are %v, want %v", got, want)
	}
	if got, want := r.Sum(), uint64(0xcca70162a0d249cf); got != want {
		t.Errorf("the hash is %#x, want %#x", got, want)
	}
}

func TestRestoreRefusesDamagedGroups(t *testing.T) {
	balance := func(name string, order uint64, s core.SessionID, n int64) []byte {
		b := wire.AppendUint(group(name).Append(nil), order)
		return wire.AppendInt(wire.AppendUint(b, s), n)
	}
	for name, c := range map[string]struct {
		records [][]byte
		want    error
	}{
		"valid":                                {[][]byte{{2}, balance("a", 1, 1, 1), balance("a", 2, 2, 1), {0}}, nil},
		"two balances of a session":            {[][]byte{{2}, balance("a", 1, 1, 1), balance("a", 2, 1, 1), {0}}, latch.ErrTwice},
		"balance 0":                            {[][]byte{{1}, balance("a", 1, 1, 0), {0}}, wire.ErrCorrupt},
		"negative balance":                     {[][]byte{{1}, balance("a", 1, 1, -1), {0}}, wire.ErrCorrupt},
		"too high balance":                     {[][]byte{{1}, balance("a", 1, 1, latch.MaxCount+1), {0}}, wire.ErrCorrupt},
		"group cut short with a byte too many": {[][]byte{{0}, {1}, append(group("a").Append(nil), 0)}, wire.ErrCorrupt},
		"no groups that are cut short":         {[][]byte{{0}}, errNoRecord},
	} {
		r := latch.NewGroups()
		if err := r.Restore(replay(c.records)); !errors.Is(err, c.want) {
			t.Errorf("%s: Restore returned %v, want %v", name, err, c.want)
		}
	}
}

func TestRestoreRefusesDamagedOnces(t *testing.T) {
	record := func(ending int64) []byte {
		return wire.AppendString(wire.AppendInt(once("done").Append(nil), ending), "v")
	}
	for ending, want := range map[int64]error{
		-1: wire.ErrCorrupt, 0: wire.ErrCorrupt, latch.Returned: nil, latch.Panicked: nil, 3: wire.ErrCorrupt,
	} {
		r := latch.NewOnces()
		if err := r.Restore(replay([][]byte{{1}, record(ending)})); !errors.Is(err, want) {
			t.Errorf("ending %d: Restore returned %v, want %v", ending, err, want)
		}
	}
	for _, c := range []struct {
		running []string
		want    bool
	}{
		{[]string{"a", "b"}, true},
		{[]string{"a", "a"}, false},
		{[]string{"a", "done"}, false},
	} {
		r := latch.NewOnces()
		if err := r.Restore(replay([][]byte{{1}, record(latch.Returned)})); err != nil {
			t.Fatal(err)
		}
		ok := r.Rehold(len(c.running), func(yield func(core.ID, core.Arm) bool) {
			for n, name := range c.running {
				if !yield(id(n), run(name)) {
					return
				}
			}
		})
		if ok != c.want {
			t.Errorf("Rehold of runners of %v returned %v", c.running, ok)
		}
	}
}

func TestCheckFindsBalanceOfEndedSession(t *testing.T) {
	r := latch.NewGroups()
	r.Add(1, group("g"), 1, 1)
	r.Add(2, group("g"), 1, 2)
	if faults := r.Check(func(s core.SessionID) bool { return s == 1 }); len(faults) != 1 {
		t.Errorf("session 2 has ended, but Check found %v", faults)
	}
}

// Check compares the runners with the holds in package session.
func TestCheckFindsDifferentRunners(t *testing.T) {
	r := latch.NewOnces()
	r.Commit(id(1), run("o"), 0, nil)
	runs := func(n int) func(core.ID, core.Object) bool {
		return func(runner core.ID, obj core.Object) bool { return runner == id(n) && obj == once("o") }
	}
	if faults := r.Check(runs(1), 1); len(faults) != 0 {
		t.Errorf("Check found faults in equal holds: %v", faults)
	}
	if faults := r.Check(runs(1), 2); len(faults) != 1 {
		t.Errorf("there is a hold more, but Check found %v", faults)
	}
	if faults := r.Check(runs(2), 0); len(faults) != 2 {
		t.Errorf("the runner has no hold, but Check found %v", faults)
	}
	r.Complete(id(1), once("o"), "v", latch.Returned)
	r.Rehold(1, func(yield func(core.ID, core.Arm) bool) { yield(id(1), run("o")) })
	if faults := r.Check(runs(1), 1); len(faults) != 1 {
		t.Errorf("the once has a runner and a result, but Check found %v", faults)
	}
}

// saved returns the records that a Save method emits.
func saved(t interface{ Fatal(...any) }, save func(func([]byte) error) error) (records [][]byte) {
	err := save(func(b []byte) error {
		records = append(records, slices.Clone(b))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return records
}

var errNoRecord = errors.New("there are no more records")

// replay returns the argument with which a Restore method reads the records.
func replay(records [][]byte) func() (*wire.Decoder, error) {
	return func() (*wire.Decoder, error) {
		if len(records) == 0 {
			return nil, errNoRecord
		}
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	}
}

func hex(records [][]byte) (lines []string) {
	for _, b := range records {
		lines = append(lines, fmt.Sprintf("%x", b))
	}
	return lines
}
