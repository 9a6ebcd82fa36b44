package channel_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
)

// A comparison has a Table and a model with which the Table must agree.
type comparison struct {
	table channel.Table
	model model

	tracksJobs bool // as from state machine version 12
}

func (c *comparison) copy() comparison {
	return comparison{c.table.Copy(), c.model.clone(), c.tracksJobs}
}

// situations counts how often the random operations have led to each situation.
type situations map[string]int

// requiredSituations are those that TestTableMatchesModel must reach to be worth anything.
func requiredSituations() []string {
	return []string{
		"request creates channel", "waits for channel", "waits for element", "waits for space",
		"waits for unacknowledged elements", "rendezvous", "sender refused by closed channel",
		"receiver refused by closed channel", "wrong capacity", "wrong codec", "acknowledgement with capacity 0",
		"waiter does not fit new channel", "redelivered", "returned element received before later one",
		"received before a lower priority", "acknowledged", "delete refused", "deleted with elements", "tidied",
		"not tidied", "close creates channel", "restored with deliveries", "resized", "more elements than capacity",
		"other capacity accepted after resize", "resized channel kept without elements", "returned to the end",
		"returned behind a lower priority", "skipped a failed element", "removed in state 0", "removed in state 1", "removed in state 2",
		"removed element dropped",
	}
}

// TestTableMatchesModel does random operations on a Table and on the model. Their answers must be
// equal, and copies must be independent. It does more operations as long as a required situation is
// missing.
func TestTableMatchesModel(t *testing.T) {
	seen := situations{}
	if testing.Short() { // one round does not reach all situations, and with a fixed seed all rounds are the same
		rapid.Check(t, func(t *rapid.T) { checkTable(t, seen) })
		return
	}
	missing := requiredSituations()
	for round := 0; round < 5 || len(missing) > 0 && round < 1_000; round++ {
		rapid.Check(t, func(t *rapid.T) { checkTable(t, seen) })
		missing = slices.DeleteFunc(missing, func(situation string) bool { return seen[situation] > 0 })
	}
	if len(missing) > 0 {
		t.Errorf("the operations have never led to %q", missing)
	}
}

// FuzzTable is TestTableMatchesModel with operations that the fuzzer chooses.
func FuzzTable(f *testing.F) {
	f.Fuzz(rapid.MakeFuzz(func(t *rapid.T) { checkTable(t, situations{}) }))
}

func checkTable(t *rapid.T, seen situations) {
	c := comparison{table: channel.NewTable(), tracksJobs: rapid.IntRange(0, 3).Draw(t, "version") < 3}
	if c.tracksJobs {
		c.table.TrackJobs()
	}
	copied := c.copy()
	lastID := 0
	request := func(t *rapid.T) {
		lastID += 2 // the second id is for the peer of a rendezvous
		a := drawArm(t, lastID)
		a.Fresh = c.tracksJobs && a.Ack && rapid.Bool().Draw(t, "fresh")
		c.request(t, seen, a, lastID)
	}
	t.Repeat(map[string]func(*rapid.T){ // the first in the alphabet are drawn most often
		"call": request, "call again": request, "call once more": request,
		"end hold": func(t *rapid.T) { c.endHold(t, seen) },
		"close":    func(t *rapid.T) { c.close(t, seen, drawArm(t, 0)) },
		"remove":   func(t *rapid.T) { c.removeJob(t, seen) },
		"resize": func(t *rapid.T) {
			c.resize(t, seen, drawArm(t, 0).On, rapid.Int64Range(0, 6).Draw(t, "new capacity"))
		},
		"forget": func(t *rapid.T) {
			obj := drawArm(t, 0).On
			if rapid.Bool().Draw(t, "delete") {
				c.delete(t, seen, obj)
			} else {
				c.tidy(seen, obj)
			}
		},
		"misfit": func(t *rapid.T) {
			a := drawArm(t, 0)
			a.Limit = core.AnyCapacity
			code, value := c.table.Misfit(a)
			if wantCode, wantValue := c.model.misfit(a); code != wantCode || value != wantValue {
				t.Fatalf("Misfit(%+v) returned code %d, value %d; want %d, %d", a, code, value, wantCode, wantValue)
			}
			if code != 0 {
				seen["waiter does not fit new channel"]++
			}
		},
		"copy":               func(*rapid.T) { copied = c.copy() },
		"exchange with copy": func(*rapid.T) { c, copied = copied, c },
		"restore":            func(t *rapid.T) { c.restore(t, seen) },
		"": func(t *rapid.T) {
			c.compare(t)
			copied.compare(t)
		},
	})
}

func (c *comparison) restore(t *rapid.T, seen situations) {
	restored, err := restore(saved(t, c.table.Save))
	if err := errors.Join(err, restored.RestoreFormat10(taking(saved(t, c.table.SaveFormat10)))); err != nil {
		t.Fatal(err)
	}
	if restored.Sum() != c.table.Sum() {
		t.Fatal("the restored Table has another hash")
	}
	if c.table = restored; c.tracksJobs {
		c.table.TrackJobs()
	}
	if len(c.model.holds()) > 0 {
		seen["restored with deliveries"]++
	}
}

// drawArm draws an arm. Most arms for a channel name the same capacity, so that they fit.
func drawArm(t *rapid.T, n int) core.Arm {
	name := rapid.SampledFrom([]string{"a", "a", "aa", "b", "c"}).Draw(t, "name")
	usual := map[string]int64{"a": 3, "aa": 1, "b": 0, "c": 4}[name]
	capacity := rapid.SampledFrom([]int64{usual, usual, usual, core.AnyCapacity, core.AnyCapacity, 2}).Draw(t, "capacity")
	var a core.Arm
	switch rapid.IntRange(0, 4).Draw(t, "arm") {
	case 0, 1:
		a = send(name, rapid.SampledFrom([]string{"", fmt.Sprint("element ", n)}).Draw(t, "value"), capacity)
	case 2:
		a = recv(name, capacity)
	default:
		a = recvAck(name, capacity)
	}
	return withCodec(a, rapid.SampledFrom([]string{"", "", "", "", "", "", "json", "gob"}).Draw(t, "codec"))
}

// request does what the machine does with a new call: it admits the call, and commits it if it is
// ready.
func (c *comparison) request(t *rapid.T, seen situations, a core.Arm, n int) {
	channels := c.table.Len()
	code, value := c.table.Admit(a)
	if wantCode, wantValue := c.model.admit(a); code != wantCode || value != wantValue {
		t.Fatalf("Admit(%+v) returned code %d, value %d; want %d, %d", a, code, value, wantCode, wantValue)
	}
	if c.table.Len() > channels {
		seen["request creates channel"]++
	}
	readiness := c.table.Ready(a)
	if want := c.model.ready(a); code == 0 && readiness != want {
		t.Fatalf("Ready(%+v) is %d, want %d", a, readiness, want)
	}
	ch := c.model.find(a.On)
	switch {
	case code == core.Mismatch && value == core.CodecDiffers:
		seen["wrong codec"]++
	case code == core.Mismatch:
		seen["wrong capacity"]++
	case code == core.Invalid:
		seen["acknowledgement with capacity 0"]++
	case readiness == core.Ready:
		if a.Limit > 0 && a.Limit != ch.capacity {
			seen["other capacity accepted after resize"]++
		}
		priority := rapid.SampledFrom([]int32{0, 0, 0, 5, -1 << 31, 1<<31 - 1}).Draw(t, "priority")
		c.commit(t, seen, id(n), a, priority, nil)
	case readiness == core.Rendezvous:
		c.rendezvous(t, seen, a, n)
	case ch == nil:
		seen["waits for channel"]++
	case a.Side == core.SideSend:
		seen["waits for space"]++
	case ch.closed:
		seen["waits for unacknowledged elements"]++
	default:
		seen["waits for element"]++
	}
}

// rendezvous commits an arm together with a peer, in any order.
func (c *comparison) rendezvous(t *rapid.T, seen situations, a core.Arm, n int) {
	b := recv(a.On.Name, core.AnyCapacity)
	if a.Side == core.SideRecv {
		b = send(a.On.Name, fmt.Sprint("peer of ", n), core.AnyCapacity)
	}
	if readiness := c.table.Ready(b); readiness != core.Rendezvous {
		t.Fatalf("Ready(%+v) is %d, but for its peer %+v it is Rendezvous", b, readiness, a)
	}
	idA, idB := id(n), id(n+1)
	if rapid.Bool().Draw(t, "peer first") {
		a, b, idA, idB = b, a, idB, idA
	}
	c.commit(t, seen, idA, a, 0, &b)
	c.commit(t, seen, idB, b, 0, &a)
	seen["rendezvous"]++
}

func (c *comparison) commit(t *rapid.T, seen situations, id core.ID, a core.Arm, priority int32, peer *core.Arm) {
	if ch := c.model.find(a.On); a.Side == core.SideRecv && peer == nil {
		i := ch.next(a)
		switch {
		case i != ch.next(core.Arm{}):
			seen["skipped a failed element"]++
		case i > 0 && ch.elements[i].priority > ch.elements[0].priority:
			seen["received before a lower priority"]++
		case i >= 0 && i < len(ch.elements)-1 && ch.elements[i].attempts > 0:
			seen["returned element received before later one"]++
		}
	}
	got, want := c.table.Commit(id, a, priority, peer), c.model.commit(id, a, priority, peer, c.tracksJobs)
	if got != want {
		t.Fatalf("Commit(%+v) with priority %d returned %+v, want %+v", a, priority, got, want)
	}
	switch {
	case got.Code == core.Closed && a.Side == core.SideSend:
		seen["sender refused by closed channel"]++
	case got.Code == core.Closed:
		seen["receiver refused by closed channel"]++
	case got.Value > 1:
		seen["redelivered"]++
	}
}

// endHold acknowledges an element or gives it back.
func (c *comparison) endHold(t *rapid.T, seen situations) {
	holds := c.model.holds()
	if len(holds) == 0 {
		return
	}
	h := rapid.SampledFrom(holds).Draw(t, "hold")
	ch := c.model.find(h.obj)
	e := ch.elements[ch.heldBy(h.id)]
	switch how := rapid.IntRange(0, 4).Draw(t, "how"); {
	case how > 0 && e.removed:
		c.table.Fail(h.id, recvAck(h.obj.Name, core.AnyCapacity), 0, channel.Attempt{})
		c.model.ack(h.id, h.obj)
		seen["removed element dropped"]++
	case how == 0:
		c.table.Ack(h.id, h.obj, single)
		c.model.ack(h.id, h.obj)
		seen["acknowledged"]++
	case how < 4:
		if next := ch.next(core.Arm{}); e.attempts > 1 && next >= 0 {
			seen["returned to the end"]++
			if e.priority > ch.elements[next].priority {
				seen["returned behind a lower priority"]++
			}
		}
		a := recvAck(h.obj.Name, core.AnyCapacity)
		a.Fresh = c.tracksJobs && rapid.Bool().Draw(t, "fresh")
		c.table.Fail(h.id, a, 0, channel.Attempt{Reason: e.value, OverLimit: how == 3})
		c.model.fail(h.id, a, how == 3, c.tracksJobs)
	case !c.tracksJobs: // only the earliest versions use Release
		c.table.Release(h.id, recvAck(h.obj.Name, core.AnyCapacity), 1)
		c.model.release(h.id, h.obj)
	}
}

func (c *comparison) resize(t *rapid.T, seen situations, obj core.Object, capacity int64) {
	code, value := c.table.Resize(obj, capacity)
	if wantCode, wantValue := c.model.resize(obj, capacity); code != wantCode || value != wantValue {
		t.Fatalf("Resize(%v, %d) returned code %d, value %d; want %d, %d", obj, capacity, code, value, wantCode, wantValue)
	}
	if code == core.Done {
		seen["resized"]++
		if int64(len(c.model.find(obj).elements)) > capacity {
			seen["more elements than capacity"]++
		}
	}
}

func (c *comparison) close(t *rapid.T, seen situations, a core.Arm) {
	channels := c.table.Len()
	code, value := c.table.Close(a.On, a.Limit, a.Codec)
	if wantCode, wantValue := c.model.close(a.On, a.Limit, a.Codec); code != wantCode || value != wantValue {
		t.Fatalf("Close(%v, %d, %q) returned code %d, value %d; want %d, %d", a.On, a.Limit, a.Codec, code, value, wantCode, wantValue)
	}
	if c.table.Len() > channels {
		seen["close creates channel"]++
	}
}

func (c *comparison) tidy(seen situations, obj core.Object) {
	existed := c.model.find(obj) != nil
	c.table.Tidy(obj)
	c.model.tidy(obj)
	switch ch := c.model.find(obj); {
	case ch != nil:
		seen["not tidied"]++
		if ch.resized && !ch.closed && len(ch.elements) == 0 {
			seen["resized channel kept without elements"]++
		}
	case existed:
		seen["tidied"]++
	}
}

func (c *comparison) delete(t *rapid.T, seen situations, obj core.Object) {
	ch := c.model.find(obj)
	code, value := c.table.Delete(obj)
	if wantCode, wantValue := c.model.remove(obj); code != wantCode || value != wantValue {
		t.Fatalf("Delete(%v) returned code %d, value %d; want %d, %d", obj, code, value, wantCode, wantValue)
	}
	switch {
	case code == core.Busy:
		seen["delete refused"]++
	case code == core.Done && len(ch.elements) > 0:
		seen["deleted with elements"]++
	}
}

func (c *comparison) compare(t *rapid.T) {
	tab, holds := &c.table, c.model.holds()
	isHeld := func(id core.ID, obj core.Object, _ int64) bool { return slices.Contains(holds, modelHold{id, obj}) }
	if faults := tab.Check(isHeld, len(holds)); len(faults) > 0 {
		t.Fatal(faults)
	}
	if err := tab.CheckSum(); err != nil {
		t.Fatal(err)
	}
	if tab.Len() != len(c.model) {
		t.Fatalf("there are %d channels, want %d", tab.Len(), len(c.model))
	}
	for _, name := range []string{"a", "aa", "b", "c"} {
		got, ok := tab.Traits(object(name))
		if want, exists := c.model.traits(object(name)); got != want || ok != exists {
			t.Fatalf("the traits of %s are %+v (%v), want %+v (%v)", name, got, ok, want, exists)
		}
		c.compareHolders(t, object(name))
		c.compareJobs(t, object(name))
	}
	for _, from := range []core.Object{{}, object("a"), object("a\x00"), object("b"), object("d"), {Kind: core.Channel + 1}} {
		got, ok := tab.First(from)
		if want, exists := c.model.first(from); got != want || ok != exists {
			t.Fatalf("First(%v) is %v (%v), want %v (%v)", from, got, ok, want, exists)
		}
	}
	rest := c.copy()
	rest.receiveAll(t)
}

func (c *comparison) compareHolders(t *rapid.T, obj core.Object) {
	var want []core.ID
	if ch := c.model.find(obj); ch != nil {
		for _, e := range ch.elements {
			if e.holder == (core.ID{}) {
				continue
			}
			want = append(want, e.holder)
			result := core.Result{Code: core.Granted, Value: e.attempts, Data: e.value}
			if got := c.table.Held(e.holder, recvAck(obj.Name, core.AnyCapacity)); got != result {
				t.Fatalf("Held(%v) returned %+v, want %+v", e.holder, got, result)
			}
		}
	}
	slices.SortFunc(want, core.ID.Compare)
	if got := slices.Collect(c.table.Holders(obj)); !slices.Equal(got, want) {
		t.Fatalf("the holders of %v are %v, want %v", obj, got, want)
	}
	for first := range c.table.Holders(obj) {
		if first != want[0] {
			t.Fatalf("the first holder of %v is %v, want %v", obj, first, want[0])
		}
		break // Holders must allow this
	}
}

// receiveAll returns all elements that are held, and then receives everything. The order must be
// that of the model.
func (c *comparison) receiveAll(t *rapid.T) {
	for _, h := range c.model.holds() {
		c.table.Release(h.id, recvAck(h.obj.Name, core.AnyCapacity), 1)
		c.model.release(h.id, h.obj)
	}
	for _, ch := range c.model {
		for a := recvAck(ch.obj.Name, core.AnyCapacity); ch.next(a) >= 0; {
			if got, want := c.table.Commit(id(1), a, 0, nil), c.model.commit(id(1), a, 0, nil, c.tracksJobs); got != want {
				t.Fatalf("the next element of %v is %+v, want %+v", ch.obj, got, want)
			}
			c.table.Ack(id(1), ch.obj, single)
			c.model.ack(id(1), ch.obj)
		}
	}
}
