package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// This file pairs two versions of a value type, as in a rolling deployment. One version writes a value
// in every possible way, and the other reads it in every possible way.

// A fidelity says how much of a written value the reader's type can represent.
type fidelity int

const (
	intact      fidelity = iota + 1 // the value arrives, and comparisons with it succeed
	partial                         // the reader gets what its type can hold; comparisons return ErrMismatch
	undecodable                     // the reader gets an error; comparisons fail
)

func TestSweepValueVersions(t *testing.T) {
	type (
		base  struct{ ID int }
		owned struct {
			ID    int
			Owner string
		}
		reordered struct {
			Owner string
			ID    int
		}
		optional struct {
			ID    int
			Owner string `json:",omitempty"`
		}
		renamed struct {
			ID   int
			Team string
		}
		of[T any] struct{ V T }
		raw       = json.RawMessage
	)
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	changes := map[string][2]versionSweep{ // from the old version to the new one, and back
		"field added":       {reads(base{1}, owned{1, ""}, intact), reads(owned{1, "a"}, base{1}, partial)},
		"field removed":     {reads(owned{1, ""}, base{1}, partial), reads(base{}, owned{}, intact)},
		"fields reordered":  {reads(owned{1, "a"}, reordered{"a", 1}, intact), reads(reordered{"a", 1}, owned{1, "a"}, intact)},
		"field renamed":     {reads(owned{1, "a"}, renamed{1, ""}, partial), reads(renamed{1, "a"}, owned{1, ""}, partial)},
		"integer widened":   {reads[int8, int64](127, 127, intact), reads[int64, int8](128, 0, undecodable)},
		"float narrowed":    {reads[float64, float32](0.123456789, 0.12345679, partial), reads[float32, float64](0.1, 0.1, intact)},
		"integer to float":  {reads[int64, float64](1<<53+1, 1<<53, partial), reads(1.5, 0, undecodable)},
		"type changed":      {reads(of[int]{1}, of[string]{}, undecodable), reads(of[string]{"1"}, of[int]{}, undecodable)},
		"nested field":      {reads([]of[base]{{base{1}}}, []of[owned]{{owned{1, ""}}}, intact), reads([]of[owned]{{owned{1, "a"}}}, []of[base]{{base{1}}}, partial)},
		"pointer":           {reads(of[int]{0}, of[*int]{new(0)}, intact), reads(of[*int]{}, of[int]{}, partial)},
		"omitempty":         {reads(owned{1, ""}, optional{1, ""}, intact), reads(optional{1, ""}, owned{1, ""}, intact)},
		"Python":            {reads(raw(`{"owner": "<\u00e9>", "id": 1}`), owned{1, "<é>"}, intact), reads(owned{1, "<"}, raw(`{"ID":1,"Owner":"\u003c"}`), intact)},
		"TypeScript's time": {reads(raw(`{"V":"2027-01-02T03:04:05.000Z"}`), of[time.Time]{at}, intact), reads(of[time.Time]{at}, raw(`{"V":"2027-01-02T03:04:05Z"}`), intact)},
	}
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		for name, directions := range changes {
			directions[0](t, cluster, name+"/forward")
			directions[1](t, cluster, name+"/backward")
		}
	})
}

// A versionSweep runs all cells for one direction of one change.
type versionSweep func(t *testing.T, cluster *coordtest.Cluster, name string)

// A versionPair is a program that writes a W and one that reads it as an R.
type versionPair[W, R any] struct {
	t              *testing.T
	name           string
	writer, reader *client.Client
	log            logBook // the reader's
	written        W
	want           R
	fidelity       fidelity
}

func reads[W, R any](written W, want R, f fidelity) versionSweep {
	return func(t *testing.T, cluster *coordtest.Cluster, name string) {
		p := &versionPair[W, R]{t: t, name: name, written: written, want: want, fidelity: f}
		p.writer, p.reader = cluster.Dial(), cluster.Dial(p.log.option())
		p.sweepChannels()
		p.sweepMaps()
		p.sweepOnces()
		testenv.Must(t, errors.Join(p.writer.Close(), p.reader.Close()))
	}
}

// check runs a read, which must return the expected value, or report a decoding error if there is none.
func (p *versionPair[W, R]) check(cell string, read func() (R, error)) {
	var got R
	var err error
	if v := panicOf(func() { got, err = read() }); v != nil {
		err = fmt.Errorf("panic: %v", v)
	}
	if p.fidelity == undecodable {
		if text := fmt.Sprint(err); !strings.Contains(text, "json: cannot unmarshal") || !strings.Contains(text, p.name) {
			p.t.Errorf("%s: got %+v, %v, want a decoding error that names the object", cell, got, err)
		}
	} else if err != nil || !reflect.DeepEqual(got, p.want) {
		p.t.Errorf("%s: got %+v, %v, want %+v", cell, got, err, p.want)
	}
}

// codecFor lets a json.RawMessage stand for a program in another language.
func codecFor[T any]() client.HandleOption {
	if _, foreign := any(new(T)).(*json.RawMessage); foreign {
		return client.WithCodec(verbatim{})
	}
	return client.WithCodec(client.JSON())
}

func firstOf[T any](seq iter.Seq2[T, error]) (v T, err error) {
	for v, err := range seq {
		return v, err
	}
	return v, errors.New("the iterator yielded nothing")
}

func present[T any](v T, ok bool) (T, error) {
	if !ok {
		return v, errors.New("no value")
	}
	return v, nil
}

func (p *versionPair[W, R]) sweepChannels() {
	ctx := within(p.t, time.Minute)
	writers := map[string]func(*client.Chan[W]) error{
		"Send":    func(ch *client.Chan[W]) error { ch.Send(p.written); return nil },
		"SendAll": func(ch *client.Chan[W]) error { return errOf(ch.SendAll(ctx, slices.Values([]W{p.written}))) },
		"Select":  func(ch *client.Chan[W]) error { return errOf(client.Select(ctx, ch.OnSend(p.written))) },
	}
	readers := map[string]func(*client.Chan[R]) (R, error){
		"Recv": func(ch *client.Chan[R]) (R, error) { return present(ch.Recv()) },
		"All":  func(ch *client.Chan[R]) (R, error) { return firstOf(ch.All(ctx)) },
		"Select": func(ch *client.Chan[R]) (R, error) {
			c := ch.OnRecv()
			_, err := client.Select(ctx, c)
			return c.Value, err
		},
		"RecvAck": func(ch *client.Chan[R]) (v R, err error) {
			d, err := ch.RecvAck(ctx)
			if err != nil {
				return v, err
			}
			return d.Value, d.Ack(ctx)
		},
		"Work": p.work,
	}
	for w, write := range writers {
		for r, read := range readers {
			cell := fmt.Sprintf("%s/chan/%s/%s", p.name, w, r)
			out := client.NewChan[W](p.writer, cell, 1, codecFor[W]())
			testenv.Must(p.t, write(out))
			p.check(cell, func() (R, error) { return read(client.NewChan[R](p.reader, cell, 1, codecFor[R]())) })
			if p.fidelity != undecodable || r != "RecvAck" && r != "Work" {
				wantEqual(p.t, cell+": elements left", out.Len(), 0)
				continue
			}
			back, _, err := out.RecvContext(ctx) // an unacknowledged element remains for the other version
			wantErr(p.t, err, nil)
			wantEqual(p.t, cell+": element left", back, p.written)
		}
	}
}

// work runs a worker until it has a job, or for about a second. It returns the worker's warnings as an error.
func (p *versionPair[W, R]) work(ch *client.Chan[R]) (v R, err error) {
	const warning = `job cannot be decoded(.*)`
	ctx, stop := context.WithTimeout(p.t.Context(), 950*time.Millisecond) // between two attempts
	defer stop()
	before, jobs := len(p.log.find(warning)), 0
	err = ch.Work(ctx, 1, func(_ context.Context, d *client.Delivery[R]) error {
		v, jobs = d.Value, jobs+1
		stop()
		return nil
	})
	switch warnings := p.log.find(warning)[before:]; {
	case err != nil || jobs == 1:
		return v, err
	case len(warnings) > 10:
		return v, fmt.Errorf("the worker made %d attempts in a second", len(warnings))
	default:
		return v, fmt.Errorf("no job, and the warnings %q", warnings)
	}
}

func (p *versionPair[W, R]) sweepMaps() {
	ctx := within(p.t, time.Minute)
	out, in := client.NewMap[string, W](p.writer, p.name, codecFor[W]()), client.NewMap[string, R](p.reader, p.name, codecFor[R]())
	writers := map[string]func(){
		"Store":       func() { out.Store("k", p.written) },
		"Swap":        func() { out.Clear(); out.Swap("k", p.written) },
		"LoadOrStore": func() { out.Delete("k"); out.LoadOrStore("k", p.written) },
		"CompareAndSwap": func() {
			out.Store("k", p.written)
			wantEqual(p.t, p.name+": the writer swapped its own value", out.CompareAndSwap("k", p.written, p.written), true)
		},
	}
	var before client.Revision
	readers := map[string]func() (R, error){
		"Load":          func() (R, error) { return present(in.Load("k")) },
		"LoadOrStore":   func() (R, error) { return present(in.LoadOrStore("k", p.want)) },
		"LoadAndDelete": func() (R, error) { return present(in.LoadAndDelete("k")) },
		"Swap":          func() (R, error) { return present(in.Swap("k", p.want)) },
		"LoadStale":     func() (R, error) { v, _, _, err := in.LoadStale(ctx, "k"); return v, err },
		"Range":         func() (v R, _ error) { in.Range(func(_ string, r R) bool { v = r; return true }); return v, nil },
		"All":           func() (R, error) { e, err := firstOf(in.All(ctx)); return e.Value, err },
		"Watch":         func() (R, error) { e, err := firstOf(in.Watch(ctx, 0)); return e.Value, err },
		"Watch changes": func() (R, error) { e, err := firstOf(in.Watch(ctx, before)); return e.Value, err },
	}
	for w, write := range writers {
		for r, read := range readers {
			if r == "Watch changes" {
				out.Store("k", p.written)
				out.Clear()
				_, _, before, _ = out.LoadStale(ctx, "k")
			}
			write()
			p.check(fmt.Sprintf("%s/map/%s/%s", p.name, w, r), read)
		}
		write()
		swapped, err := in.CompareAndSwapContext(ctx, "k", p.want, p.want)
		p.checkComparison(p.name+"/map/"+w+"/CompareAndSwap", out, swapped, err, true)
		write()
		deleted, err := in.CompareAndDeleteContext(ctx, "k", p.want)
		p.checkComparison(p.name+"/map/"+w+"/CompareAndDelete", out, deleted, err, false)
	}
}

// checkComparison checks the reader's comparison with the value that it sees, and then the writer's view:
// unless the entry was deleted, the writer must find its value unchanged and be able to update it.
func (p *versionPair[W, R]) checkComparison(cell string, out *client.Map[string, W], matched bool, err error, keepsEntry bool) {
	wantEqual(p.t, cell+": matched", matched, p.fidelity == intact)
	wantErr(p.t, err, map[fidelity]error{partial: client.ErrMismatch}[p.fidelity])
	back, ok := out.Load("k")
	wantEqual(p.t, cell+": the entry exists", ok, keepsEntry || !matched)
	if _, foreign := any(back).(json.RawMessage); !ok || foreign && matched {
		return
	}
	wantEqual(p.t, cell+": the writer's view", back, p.written)

	// A reader with more fields has now stored them, which locks the older writer out.
	stored, _ := verbatimMap(p.writer, p.name).Load("k")
	d := json.NewDecoder(strings.NewReader(string(stored)))
	d.DisallowUnknownFields()
	swapped, err := out.CompareAndSwapContext(p.t.Context(), "k", back, back)
	wantEqual(p.t, cell+": the writer swapped", swapped, d.Decode(new(W)) == nil)
	wantEqual(p.t, cell+": the writer got a mismatch", errors.Is(err, client.ErrMismatch), !swapped)
}

func (p *versionPair[W, R]) sweepOnces() {
	ctx := within(p.t, time.Minute)
	write := func(context.Context, client.Token) (W, error) { return p.written, nil }
	rerun := func(context.Context, client.Token) (R, error) { panic("the function ran again") }
	plainRerun := func() R { panic("the function ran again") }
	for w, store := range map[string]func(name string){
		"OnceValue":   func(name string) { client.OnceValue(p.writer, name, func() W { return p.written })() },
		"OnceValueOf": func(name string) { must(client.OnceValueOf(p.writer.Once(name), write)(ctx))(p.t) },
	} {
		name := p.name + "/once/" + w
		store(name)
		p.check(name+"/OnceValue", func() (R, error) { return client.OnceValue(p.reader, name, plainRerun)(), nil })
		p.check(name+"/OnceValueOf", func() (R, error) { return client.OnceValueOf(p.reader.Once(name), rerun)(ctx) })
	}

	name := p.name + "/once/OnceValues"
	_, _ = client.OnceValues(p.writer, name, func() (W, error) { return p.written, nil })()
	p.check(name, client.OnceValues(p.reader, name, func() (R, error) { return plainRerun(), nil }))

	name = p.name + "/flight"
	must(client.NewFlight[W](p.writer, name, client.WithKeep(time.Hour)).Do(ctx, "k", write))(p.t)
	p.check(name, func() (R, error) {
		return client.NewFlight[R](p.reader, name, client.WithKeep(time.Hour)).Do(ctx, "k", rerun)
	})
}

// A function that gains a second result finds the single result of the old version.
func TestSweepOnceGainsAResult(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		for name, old := range map[string]any{"number": 1, "list": []int{1}} {
			client.OnceValue(c, name, func() any { return old })()
			err, _ := panicOf(func() { client.OnceValues(c, name, func() (int, int) { return 1, 2 })() }).(error)
			if !errors.Is(err, client.ErrMismatch) || strings.Contains(err.Error(), "%!") {
				t.Errorf("OnceValues after a %s panicked with %v", name, err)
			}
		}
	})
}
