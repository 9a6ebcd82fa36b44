package client_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// These types do not survive a round trip.
type (
	oneWayJob    struct{ path string }
	oneWayStatus uint8
	prefixedID   string
	redacted     string
	centsPrice   struct{ Amount int } // has pointer receivers
	decodeOnly   struct{ N int }
	forgetful    struct{ Name, Note string }
	panicky      struct{ N int }
)

func (j oneWayJob) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]string{"path": j.path})
}
func (s oneWayStatus) MarshalText() ([]byte, error) { return []byte([]string{"open", "paid"}[s]), nil }
func (id prefixedID) MarshalText() ([]byte, error)  { return []byte("id-" + id), nil }
func (redacted) MarshalText() ([]byte, error)       { return []byte("***"), nil }
func (p *centsPrice) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]int{"cents": p.Amount})
}

func (p *centsPrice) UnmarshalJSON(data []byte) error {
	var fields map[string]int
	err := json.Unmarshal(data, &fields)
	p.Amount = fields["cents"]
	return err
}
func (*decodeOnly) UnmarshalJSON([]byte) error       { return nil }
func (f forgetful) MarshalText() ([]byte, error)     { return []byte(f.Name), nil }
func (f *forgetful) UnmarshalText(text []byte) error { f.Name = string(text); return nil }
func (*panicky) UnmarshalJSON(data []byte) error     { clear(data); panic("not implemented") }

// These types survive.
type (
	uuid    [16]byte
	decimal struct{ digits, scale int } // 1.50 decodes as 1.5
	sealed  struct{ text string }       // has a different encoding each time
	area    struct{ W, H int }          // adds a computed field
	tagSet  struct {                    // encodes in random order
		mu       sync.Mutex
		tags     map[string]bool
		Accesses int
	}
	nullable[T any] struct {
		V     T
		Valid bool
	}
	labels struct {
		Names []string
		Sum   int `json:"-"`
		cache string
	}
)

func (u uuid) MarshalText() ([]byte, error)     { return hex.AppendEncode(nil, u[:]), nil }
func (u *uuid) UnmarshalText(text []byte) error { return errOf(hex.Decode(u[:], text)) }
func (d decimal) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%de-%d", d.digits, d.scale), nil
}

func (d *decimal) UnmarshalText(text []byte) error {
	_, err := fmt.Sscanf(string(text), "%de-%d", &d.digits, &d.scale)
	for ; d.scale > 0 && d.digits%10 == 0; d.scale-- {
		d.digits /= 10
	}
	return err
}
func (s sealed) MarshalText() ([]byte, error) { return []byte(rand.Text() + ":" + s.text), nil }
func (s *sealed) UnmarshalText(text []byte) error {
	_, s.text, _ = strings.Cut(string(text), ":")
	return nil
}

func (a area) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]int{"W": a.W, "H": a.H, "Area": a.W * a.H})
}

func (s *tagSet) MarshalJSON() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Accesses++
	return json.Marshal(slices.Collect(maps.Keys(s.tags)))
}

func (s *tagSet) UnmarshalJSON(data []byte) error {
	var tags []string
	err := json.Unmarshal(data, &tags)
	s.tags = map[string]bool{}
	for _, tag := range tags {
		s.tags[tag] = true
	}
	return err
}

func (n nullable[T]) MarshalJSON() ([]byte, error) {
	if !n.Valid {
		return []byte("null"), nil
	}
	return json.Marshal(n.V)
}

func (n *nullable[T]) UnmarshalJSON(data []byte) error {
	n.Valid = string(data) != "null"
	return json.Unmarshal(data, &n.V)
}
func (l labels) MarshalJSON() ([]byte, error) { return json.Marshal(l.Names) }
func (l *labels) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, &l.Names)
	l.Names = append([]string(nil), l.Names...)
	return err
}

// A roundTripCase sends values of one type, and checks that they arrive with their usual encoding.
type roundTripCase func(t *testing.T, c *client.Client)

func sending[T any](values ...T) roundTripCase {
	return func(t *testing.T, c *client.Client) {
		name := strconv.Itoa(int(logIndex(t, c)))
		must(client.NewChan[T](c, name, len(values)).SendAll(t.Context(), slices.Values(values)))(t)
		got := must(client.NewChan[json.RawMessage](c, name, len(values)).RecvAck(t.Context()))(t)
		testenv.Must(t, got.Ack(t.Context()))
		if want := must(json.Marshal(values[0]))(t); len(got.Value) != len(want) { // some encodings vary
			t.Errorf("a %T arrived as %s, want %s", values[0], got.Value, want)
		}
	}
}

func wantWarnings(t *testing.T, n int, cases map[string]roundTripCase) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		for name, send := range cases {
			var log logBook
			c := cluster.Dial(log.option())
			send(t, c)
			send(t, c)
			testenv.Must(t, c.Close())
			if got := log.find("lost in encoding"); len(got) != n {
				t.Errorf("%s: got %d warnings, want %d: %s", name, len(got), n, log.String())
			}
		}
	})
}

func TestLossyMarshalersAreLoggedOnce(t *testing.T) {
	type order struct {
		ID    int
		Price centsPrice
	}
	wantWarnings(t, 1, map[string]roundTripCase{
		"no UnmarshalJSON":      sending(oneWayJob{"a"}),
		"no UnmarshalText":      sending(oneWayStatus(0)),
		"no MarshalJSON":        sending(decodeOnly{1}),
		"pointer receivers":     sending(centsPrice{500}),
		"altered":               sending(prefixedID("a")),
		"redacted":              sending(map[string][]*redacted{"a": {new(redacted("secret"))}}),
		"forgotten field":       sending(struct{ F forgetful }{forgetful{"a", "b"}}),
		"panic":                 sending(panicky{1}),
		"nil embedded pointer":  sending(struct{ *big.Int }{big.NewInt(1)}),
		"in a field":            sending(order{1, centsPrice{500}}),
		"behind a pointer":      sending(&oneWayJob{"a"}),
		"in a slice":            sending([]oneWayJob{{}, {"a"}}),
		"in a slice of bytes":   sending([]oneWayStatus{1}),
		"in an array":           sending([1]centsPrice{{500}}),
		"in a map":              sending(map[string]centsPrice{"a": {500}}),
		"in a map key":          sending(map[oneWayStatus]int{1: 1}),
		"in another marshaler":  sending(nullable[oneWayJob]{oneWayJob{"a"}, true}),
		"rounded in an any":     sending[any](new(big.Int).SetUint64(1<<53 + 1)),
		"after a zero pointer":  sending(&decodeOnly{}, &decodeOnly{1}),
		"after many zeros":      sending(append(slices.Repeat([]order{{ID: 1}}, 110), order{1, centsPrice{500}})...),
		"after an unused field": sending(append(slices.Repeat([]forgetful{{Name: "a"}}, 110), forgetful{"a", "b"})...),
		"in a later sample":     sending(slices.Concat(slices.Repeat([]*decodeOnly{{}}, 251), slices.Repeat([]*decodeOnly{{1}}, 251))...),
	})
}

func TestIntactMarshalersAreQuiet(t *testing.T) {
	type optional struct {
		Status oneWayStatus `json:",omitempty"`
		Job    *oneWayJob
		At     time.Time `json:",omitzero"`
		Tags   []string  `json:",omitempty"`
		ID     uuid
	}
	wantWarnings(t, 0, map[string]roundTripCase{
		"time":          sending(time.Now(), time.Now().In(time.FixedZone("X", 3600)), time.Time{}),
		"time as a key": sending(map[time.Time]time.Duration{time.Now(): time.Second}),
		"big numbers": sending(struct {
			I *big.Int
			R *big.Rat
			F *big.Float
		}{big.NewInt(-7), big.NewRat(2, 6), big.NewFloat(0.1)}),
		"netip.Addr":        sending(netip.MustParseAddr("fe80::1%eth0"), netip.Addr{}),
		"net.IP":            sending(net.IPv4(10, 0, 0, 1).To4(), net.IP{}, nil),
		"json.RawMessage":   sending(json.RawMessage(` { "b" : 1.0, "a": "<" } `), nil),
		"slog.Level":        sending(slog.LevelWarn+1, 0),
		"UUID":              sending(map[uuid][]uuid{{1}: {{2}}}),
		"decimal":           sending(decimal{150, 2}),
		"nullable":          sending(nullable[int]{0, true}, nullable[int]{1, true}, nullable[int]{1, false}),
		"sql.NullTime":      sending(sql.NullTime{Time: time.Now(), Valid: true}),
		"cache":             sending(labels{[]string{"a"}, 1, "a"}),
		"nil and empty":     sending(labels{Names: []string{}}, labels{}),
		"set with a mutex":  sending(slices.Repeat([]*tagSet{{tags: map[string]bool{"a": true, "b": true, "c": true}}}, 50)...),
		"encrypted":         sending(sealed{"a"}),
		"computed field":    sending(area{2, 3}),
		"pointer receivers": sending([]centsPrice{{500}}),
		"omitted":           sending(optional{Tags: []string{}}),
		"in an any":         sending[any](oneWayJob{"a"}, time.Now(), []any{optional{}, oneWayStatus(1), json.RawMessage("1.0")}),
	})
}

func TestEveryWriterChecksTheRoundTrip(t *testing.T) {
	checkValue(t, oneWayJob{"a"}, "", "decodes to a different value")
	v := oneWayJob{"a"}
	f := func(context.Context, client.Token) (oneWayJob, error) { return v, nil }
	wantWarnings(t, 1, map[string]roundTripCase{
		"Map":       func(_ *testing.T, c *client.Client) { client.NewMap[int, oneWayJob](c, "m").Store(1, v) },
		"OnceValue": func(_ *testing.T, c *client.Client) { client.OnceValue(c, "a", func() oneWayJob { return v })() },
		"OnceValues": func(_ *testing.T, c *client.Client) {
			client.OnceValues(c, "b", func() (int, oneWayJob) { return 1, v })()
		},
		"OnceValueOf": func(t *testing.T, c *client.Client) { must(client.OnceValueOf(c.Once("c"), f)(t.Context()))(t) },
		"Flight": func(t *testing.T, c *client.Client) {
			must(client.NewFlight[oneWayJob](c, "f").Do(t.Context(), "k", f))(t)
		},
	})
}

// A countedDecodes has an UnmarshalJSON method that is not safe for concurrent use.
type countedDecodes struct{}

var decodes int

func (*countedDecodes) UnmarshalJSON([]byte) error { decodes++; return nil }

// The count shows that most values are not decoded. The race detector checks the rest.
func TestRoundTripsAreSampledAndRaceFree(t *testing.T) {
	type message struct {
		Count countedDecodes
		Tags  *tagSet
	}
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		decodes = 0
		ch := client.NewChan[message](cluster.Dial(), "c", 1000)
		values := slices.Repeat([]message{{Tags: &tagSet{tags: map[string]bool{"a": true}}}}, 250)
		var senders sync.WaitGroup
		for range 4 {
			senders.Go(func() { wantErr(t, errOf(ch.SendAll(t.Context(), slices.Values(values))), nil) })
		}
		senders.Wait()
		wantEqual(t, "round trips for 1,000 values", decodes, 103)
	})
}

// BenchmarkSendValues measures Send and SendAll, including the checks of the encoded values.
func BenchmarkSendValues(b *testing.B) {
	type plain struct {
		ID   int
		Name string
	}
	type timed struct {
		ID      int
		Name    string
		Created time.Time
	}
	type custom struct {
		ID      uuid
		Name    string
		Created time.Time
	}
	benchmarkSend(b, "int", 1)
	benchmarkSend(b, "plain", plain{1, "a"})
	benchmarkSend(b, "time", timed{1, "a", time.Now()})
	benchmarkSend(b, "custom", custom{uuid{1}, "a", time.Now()})
}

func benchmarkSend[T any](b *testing.B, name string, v T) {
	const capacity = 50_000
	for _, method := range []string{"Send", "SendAll"} {
		b.Run(method+"/"+name, func(b *testing.B) {
			c := coordtest.New(b).Dial()
			values := slices.Repeat([]T{v}, capacity)
			b.ReportAllocs()
			b.ResetTimer()
			for left := b.N; left > 0; left -= capacity {
				ch, batch := client.NewChan[T](c, strconv.Itoa(left), capacity), values[:min(left, capacity)]
				if method == "SendAll" {
					testenv.Must(b, errOf(ch.SendAll(b.Context(), slices.Values(batch))))
					continue
				}
				for _, v := range batch {
					ch.Send(v)
				}
			}
			b.StopTimer()
		})
	}
}
