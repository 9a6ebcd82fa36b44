package channel_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/wire"
)

// A snapshot has the records of a Table with one channel, "c", to which two elements were sent. The
// element that was sent first is held by call 1, the second is buffered. Tests change fields to
// damage it.
type snapshot struct {
	lastNumber               uint64
	number                   uint64 // of the channel
	capacity                 int64
	lastSend                 uint64
	buffered, unacked, bytes int64  // as the channel counts them
	elementsOf               uint64 // number of the channel to which the elements belong
	heldSend, bufferedSend   uint64 // send numbers of the two elements
	attempts                 int64  // of the element that is held
	value                    string // of both elements
	holder                   core.ID
	heldID                   uint64 // ID of the element that is held; 0 if that is its send number
	bufferedFlags            int64  // added to the priority of the buffered element

	secondChannel bool // there is a channel "d" with the same number
	heldIsStored  bool // the element that is held is buffered as well
}

func validSnapshot() snapshot {
	return snapshot{
		lastNumber: 7, number: 7, capacity: 2, lastSend: 9, buffered: 1, unacked: 1, bytes: 4,
		elementsOf: 7, heldSend: 8, bufferedSend: 9, attempts: 1, value: "so", holder: id(1),
	}
}

func (s snapshot) restore(t *testing.T) channel.Table {
	t.Helper()
	tab, err := restore(s.records())
	if err != nil {
		t.Fatal(err)
	}
	return tab
}

func (s snapshot) records() [][]byte {
	channelRecord := func(name string) []byte {
		b := wire.AppendInt(wire.AppendUint(object(name).Append(nil), s.number), s.capacity)
		b = wire.AppendUint(wire.AppendBool(wire.AppendString(b, "json"), false), s.lastSend)
		return wire.AppendInt(wire.AppendInt(wire.AppendInt(b, s.buffered), s.unacked), s.bytes)
	}
	bufferedRecord := func(sendNumber uint64, attempts int64) []byte {
		b := wire.AppendUint(wire.AppendInt(wire.AppendUint(nil, s.elementsOf), s.bufferedFlags), sendNumber)
		return wire.AppendString(wire.AppendInt(b, attempts), s.value)
	}
	held := s.holder.Append(wire.AppendUint(nil, s.elementsOf))
	held = wire.AppendUint(wire.AppendInt(held, int32(0)), s.heldSend)
	if s.heldID != 0 {
		held = wire.AppendUint(wire.AppendInt(held, int64(-2)), s.heldID)
	}
	held = wire.AppendString(wire.AppendInt(held, s.attempts), s.value)

	channels, elements := [][]byte{channelRecord("c")}, [][]byte{bufferedRecord(s.bufferedSend, 0)}
	if s.secondChannel {
		channels = append(channels, channelRecord("d"))
	}
	if s.heldIsStored {
		elements = append([][]byte{bufferedRecord(s.heldSend, 1)}, elements...)
	}
	count := func(records [][]byte) []byte { return wire.AppendUint(nil, uint64(len(records))) }
	return slices.Concat(
		[][]byte{wire.AppendUint(nil, s.lastNumber), count(channels)}, channels, [][]byte{count(elements)}, elements,
		[][]byte{{1}, held},
	)
}

func TestCheckFindsDamage(t *testing.T) {
	heldBy1 := func(call core.ID, _ core.Object, _ int64) bool { return call == id(1) }
	for name, c := range map[string]struct {
		damage func(s *snapshot)
		want   string // part of the error; "" for none
	}{
		"nothing":                      {func(*snapshot) {}, ""},
		"call has no hold":             {func(s *snapshot) { s.holder = id(2) }, "J1: "},
		"number of buffered elements":  {func(s *snapshot) { s.buffered = 2; s.capacity = 3 }, "but counts 2, 1 and 4"},
		"number of unacked elements":   {func(s *snapshot) { s.unacked = 0 }, "but counts 1, 0 and 4"},
		"number of bytes":              {func(s *snapshot) { s.bytes = 5 }, "but counts 1, 1 and 5"},
		"more elements than capacity":  {func(s *snapshot) { s.capacity = 1 }, "J6: {channel c} of capacity 1 "},
		"negative capacity":            {func(s *snapshot) { s.capacity = -1 }, "J6: {channel c} of capacity -1 "},
		"too high capacity":            {func(s *snapshot) { s.capacity = core.DefaultCapacity + 1 }, "J6: {channel c} of capacity 65537 "},
		"elements of no channel":       {func(s *snapshot) { s.elementsOf = 6 }, "J6: element 9 is of channel number 6"},
		"send number too high":         {func(s *snapshot) { s.lastSend = 8 }, "J6: element 9 of {channel c}: "},
		"send number 0":                {func(s *snapshot) { s.heldSend = 0 }, "J6: element 0 of {channel c}: "},
		"two elements with one number": {func(s *snapshot) { s.bufferedSend = s.heldSend }, "J6: element 8 of {channel c} is in two places"},
		"element held and buffered": {func(s *snapshot) {
			s.heldIsStored, s.buffered, s.bytes, s.capacity = true, 2, 6, 3
		}, "J6: element 8 of {channel c} is in two places"},
		"an earlier ID":           {func(s *snapshot) { s.heldID = 3 }, ""},
		"ID of another element":   {func(s *snapshot) { s.heldID = s.bufferedSend }, "J6: element 8 of {channel c} is in two places"},
		"ID above its number":     {func(s *snapshot) { s.heldID = 10 }, "J6: element 8 of {channel c} has the later ID 10"},
		"held without an attempt": {func(s *snapshot) { s.attempts = 0 }, "J6: element 8 of {channel c} has 2 bytes and 0 attempts"},
		"too long element": {func(s *snapshot) {
			s.value = strings.Repeat("x", channel.MaxElement+1)
			s.bytes = 2 * int64(len(s.value))
		}, "J6: element 9 of {channel c} has 65537 bytes"},
		"channel number too high":      {func(s *snapshot) { s.lastNumber = 6 }, "J10: {channel c} has number 7"},
		"two channels with one number": {func(s *snapshot) { s.secondChannel = true }, "J10: {channel d} has number 7"},
		"channel number 0":             {func(s *snapshot) { s.number = 0 }, "J10: {channel c} has number 0"},
	} {
		s := validSnapshot()
		c.damage(&s)
		tab := s.restore(t)
		err := errors.Join(tab.Check(heldBy1, 1)...)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("damaged: %s; Check found %v, want %q", name, err, c.want)
		}
	}
	tab := validSnapshot().restore(t)
	if faults := tab.Check(heldBy1, 2); len(faults) != 1 {
		t.Errorf("there is a hold more, but Check found %v", faults)
	}
}

func TestCheckFindsFailureOfMissingChannel(t *testing.T) {
	tab, failure := channel.NewTable(), channel.Failure{Reason: "why"}.Append(object("gone").Append(nil))
	if err := tab.RestoreFormat10(taking([][]byte{{0}, {1}, failure})); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(tab.Check(nil, 0)...); err == nil || !strings.Contains(err.Error(), "J10: {channel gone} has a latest failure") {
		t.Errorf("Check found %v", err)
	}
}

// A buffered element can be marked as failed, but not as removed.
func TestRestoreRefusesUnknownFlags(t *testing.T) {
	for flags, want := range map[int64]error{1 << 32: nil, 1 << 33: wire.ErrCorrupt, 1 << 34: wire.ErrCorrupt, -1 << 32: wire.ErrCorrupt} {
		s := validSnapshot()
		s.bufferedFlags = flags
		if _, err := restore(s.records()); !errors.Is(err, want) {
			t.Errorf("with the flags %#x, Restore returned %v, want %v", flags, err, want)
		}
	}
}

// A channel that counts an element too many must not take one of another channel.
func TestReceiveOfMissingElementPanics(t *testing.T) {
	s := validSnapshot()
	s.elementsOf, s.lastNumber = 8, 8
	tab := s.restore(t)
	defer func() {
		if recover() == nil {
			t.Error("Commit did not panic")
		}
	}()
	tab.Commit(id(2), recv("c", 2), 0, nil)
}

func TestSaveReturnsErrorOfEachRecord(t *testing.T) {
	tab := validSnapshot().restore(t)
	errWrite := errors.New("write failed")
	for i := range saved(t, tab.Save) {
		n := 0
		err := tab.Save(func([]byte) error {
			if n++; n == i+1 {
				return errWrite
			}
			return nil
		})
		if !errors.Is(err, errWrite) {
			t.Errorf("writing record %d failed, but Save returned %v", i, err)
		}
	}
}

func TestRestoreRefusesDamagedRecords(t *testing.T) {
	tab := validSnapshot().restore(t)
	records := saved(t, tab.Save)
	errRead := errors.New("read failed")
	for i := range records {
		for name, c := range map[string]struct {
			read func(record []byte) ([]byte, error)
			want error
		}{
			"cannot be read":         {func(record []byte) ([]byte, error) { return record, errRead }, errRead},
			"has a byte too many":    {func(record []byte) ([]byte, error) { return append(slices.Clone(record), 0), nil }, wire.ErrCorrupt},
			"has lost its last byte": {func(record []byte) ([]byte, error) { return record[:len(record)-1], nil }, wire.ErrCorrupt},
		} {
			restored, n := channel.NewTable(), 0
			err := restored.Restore(func() (*wire.Decoder, error) {
				record, err := records[n], error(nil)
				if n++; n == i+1 {
					record, err = c.read(record)
				}
				return wire.NewDecoder(record), err
			})
			if !errors.Is(err, c.want) {
				t.Errorf("record %d %s, but Restore returned %v", i, name, err)
			}
		}
	}
	twice := slices.Concat(records[:1], [][]byte{{2}, records[2], records[2]}, records[3:])
	if _, err := restore(twice); !errors.Is(err, cow.ErrDisorder) {
		t.Errorf("a channel comes twice, but Restore returned %v", err)
	}
}

// saved returns the records that a method emits.
func saved(t interface{ Fatal(...any) }, save func(emit func([]byte) error) error) (records [][]byte) {
	err := save(func(b []byte) error {
		records = append(records, slices.Clone(b))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func restore(records [][]byte) (channel.Table, error) {
	tab := channel.NewTable()
	err := tab.Restore(taking(records))
	return tab, err
}

func taking(records [][]byte) func() (*wire.Decoder, error) {
	return func() (*wire.Decoder, error) {
		d := wire.NewDecoder(records[0])
		records = records[1:]
		return d, nil
	}
}
