package client_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/client/protocodec"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// A valueCase passes a value through objects with the given name.
type valueCase func(t *testing.T, c *client.Client, name string)

func checkValues(t *testing.T, cases map[string]valueCase) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var log logBook
		c := cluster.Dial(log.option())
		for name, check := range cases {
			check(t, c, name)
		}
		testenv.Must(t, c.Close())
		wantEqual(t, "warnings", log.String(), "")
	})
}

// valuePaths returns a function for each call that encodes a value. It writes v and reads it back.
func valuePaths[T any](ctx context.Context, c *client.Client, name string, v T) map[string]func() (T, error) {
	ch, m := client.NewChan[T](c, name, 1), client.NewMap[int, T](c, name)
	f := func(context.Context, client.Token) (T, error) { return v, nil }
	recv := func(sent error) (got T, err error) {
		if err = sent; err == nil {
			got, _, err = ch.TryRecvContext(ctx)
		}
		return got, err
	}
	return map[string]func() (T, error){
		"Send":    func() (T, error) { return recv(ch.SendContext(ctx, v)) },
		"SendAll": func() (T, error) { return recv(errOf(ch.SendAll(ctx, slices.Values([]T{v})))) },
		"Map": func() (got T, err error) {
			if err = m.StoreContext(ctx, 1, v); err == nil {
				got, _, err = m.LoadContext(ctx, 1)
			}
			return got, err
		},
		"Once":   func() (T, error) { return client.OnceValueContext(c, name, f)(ctx) },
		"Flight": func() (T, error) { return client.NewFlight[T](c, name).Do(ctx, "k", f) },
	}
}

func intactValue[T any](v T) valueCase { return arrivingAs(v, v) }

func arrivingAs[T any](v, want T) valueCase {
	return func(t *testing.T, c *client.Client, name string) {
		everyField := cmp.Exporter(func(reflect.Type) bool { return true })
		for path, roundTrip := range valuePaths(t.Context(), c, name, v) {
			if got, err := roundTrip(); err != nil || !cmp.Equal(got, want, everyField, protocmp.Transform()) {
				t.Errorf("%s: %s returned %+v, %v, want %+v", name, path, got, err, want)
			}
		}
	}
}

// refusedValue checks that v is refused with the advice, and then runs the cases that follow that advice.
func refusedValue[T any](v T, advice string, fixes ...valueCase) valueCase {
	return func(t *testing.T, c *client.Client, name string) {
		for path, roundTrip := range valuePaths(t.Context(), c, name, v) {
			if _, err := roundTrip(); !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), advice) {
				t.Errorf("%s: %s returned %v, want a refusal with %q", name, path, err, advice)
			}
		}
		wantEqual(t, name+": elements sent", client.NewChan[T](c, name, 1).Len(), 0)
		for i, fix := range fixes {
			fix(t, c, fmt.Sprint(name, ", fix ", i))
		}
	}
}

var someTime = time.Date(2027, 1, 2, 3, 4, 5, 6, time.UTC)

func TestOrdinaryValuesArriveIntact(t *testing.T) {
	type guarded struct {
		sync.RWMutex
		mu    *sync.Mutex
		N     int
		cache string `json:"-"`
	}
	type extensible struct {
		Base numbered       `json:",embed"`
		Rest map[string]any `json:",embed"`
	}
	type envelope struct {
		From validated
		Body any
	}
	type linked struct {
		Data   any
		Parent *linked `json:"-"`
	}
	cyclic := &linked{Data: "a"}
	cyclic.Parent = cyclic
	locked := &guarded{mu: new(sync.Mutex), N: 1, cache: "a"}
	locked.Lock()
	defer locked.Unlock()
	message := &coordv1.CloseChannel{Name: "a", Capacity: math.MaxInt64}
	message.ProtoReflect() // sets an unexported field
	day := civilDate{someTime.Truncate(24 * time.Hour)}
	checkValues(t, map[string]valueCase{
		"API payload": intactValue(apiOrder{math.MaxInt64, 1, decimal{1999, 2}, new("<é>"), nil, json.RawMessage(`{"a":1.0}`), []numbered{{1}}}),
		"ORM row": intactValue(ormUser{
			ormModel{1, someTime, someTime, deletedAt{someTime, true}}, sql.NullString{String: "a", Valid: true}, sql.Null[int]{}, &ormUser{},
		}),
		"SDK input":                 intactValue(sdkInput{Bucket: new("a"), sdkMarker: sdkMarker{}}),
		"sql.NullTime":              intactValue(sql.NullTime{Time: someTime, Valid: true}),
		"decimal":                   intactValue([]decimal{{150, 2}}),
		"UUID":                      intactValue(map[uuid][]uuid{{1}: {{2}}}),
		"enums":                     intactValue([]payStatus{1, 0}),
		"enum keys":                 intactValue(map[payStatus]time.Month{1: time.May}),
		"slog.Level":                intactValue(slog.LevelWarn + 1),
		"time":                      intactValue([]time.Time{{}, time.Now(), someTime.In(time.FixedZone("X", 3600))}),
		"duration":                  intactValue(time.Duration(math.MaxInt64)),
		"date":                      intactValue(day),
		"only a time":               intactValue(struct{ time.Time }{someTime}),
		"overridden methods":        intactValue(labelled[string]{someTime, "a"}),
		"big.Int":                   intactValue(*new(big.Int).Lsh(big.NewInt(1), 100)),
		"big numbers":               intactValue(map[string]*big.Rat{"a": big.NewRat(1, 3)}),
		"netip":                     intactValue(map[netip.Addr]netip.Prefix{netip.MustParseAddr("fe80::1%eth0"): netip.MustParsePrefix("10.0.0.0/8")}),
		"net.IP":                    intactValue(net.IPv4(10, 0, 0, 1)),
		"regexp":                    intactValue(regexp.MustCompile("a+")),
		"headers":                   intactValue(http.Header{"Accept": {"a", "b"}}),
		"query":                     intactValue(url.Values{"q": {"é"}}),
		"bytes":                     intactValue([][]byte{nil, {}, {0xff}}),
		"checksum":                  intactValue([4]byte{0xff}),
		"set":                       intactValue(map[int64]struct{}{math.MinInt64: {}}),
		"set with a mutex":          intactValue(&tagSet{tags: map[string]bool{"a": true}}),
		"locks and a cache":         arrivingAs(locked, &guarded{N: 1}),
		"optional":                  intactValue([]nullable[int]{{0, true}, {}}),
		"pointer receivers":         intactValue(struct{ Price cents }{cents{1999}}),
		"v2 methods":                intactValue(streamed{7}),
		"embed option":              intactValue(extensible{numbered{1}, map[string]any{"a": 1.5}}),
		"validation":                intactValue(validated{"a"}),
		"cycle in an omitted field": arrivingAs(cyclic, &linked{Data: "a"}),
		"validation beside an any":  arrivingAs(envelope{validated{"a"}, struct{ B, A bool }{}}, envelope{validated{"a"}, map[string]any{"A": false, "B": false}}),
		"nil error":                 intactValue(struct{ Err error }{}),
		"protobuf":                  intactValue(message),
		"protobuf timestamp":        intactValue(timestamppb.New(someTime)),
		"protobuf struct":           intactValue(must(structpb.NewStruct(map[string]any{"a": 1}))(t)),
		"document":                  intactValue(map[string]any{"a": []any{nil, true, "b", 0.1, 1e300}}),
		"small ID in an any":        arrivingAs[any](int64(1<<53), float64(1<<53)),
		"large ID in an any":        arrivingAs([]any{int64(-1<<53 - 1), uint64(math.MaxUint64)}, []any{json.Number("-9007199254740993"), json.Number("18446744073709551615")}),
		"struct in an any":          arrivingAs[any](numbered{1}, map[string]any{"ID": 1.0}),
		"marshaler in an any":       arrivingAs[any](oneWayJob{"a"}, "file:a"),
	})
}

func TestLossyValuesAreRefusedWithAdvice(t *testing.T) {
	type (
		refund   struct{ cents int }
		Numbered numbered
	)
	const unexported, inherited, oneWay = `export it, tag it json:"-"`, "give the embedded field a name", "add UnmarshalJSON or UnmarshalText"
	link := must(url.Parse("https://user:secret@example.com/a"))(t)
	cyclic := []any{nil}
	cyclic[0] = cyclic
	frame := &coordv1.Op{Op: &coordv1.Op_Noop{Noop: &coordv1.Noop{}}}
	checkValues(t, map[string]valueCase{
		"unexported field": refusedValue(refund{1999}, "field cents of client_test.refund; "+unexported,
			intactValue(struct{ Cents int }{1999}), intactValue(cents{1999}), intactValue(struct {
				cents int `json:"-"`
			}{})),
		"unexported field, still zero": refusedValue([]*refund(nil), unexported),
		"unexported field in an any":   refusedValue(map[string]any{"a": []any{refund{1}}}, unexported),
		"nil pointer in an any":        refusedValue[any]((*refund)(nil), unexported),
		"atomic":                       refusedValue(new(struct{ N atomic.Int64 }), "your own struct", intactValue(struct{ N int64 }{1})),
		"sync.Map":                     refusedValue(new(struct{ M sync.Map }), "unexported field"),
		"URL":                          refusedValue(link, "send a string", intactValue(link.String())),
		"location":                     refusedValue(time.UTC, "send a string", intactValue(time.UTC.String())),
		"error":                        refusedValue(struct{ Err error }{fs.ErrClosed}, "send an error as a string", intactValue(fs.ErrClosed.Error())),
		"error in an any":              refusedValue[any](fs.ErrClosed, "send an error as a string"),
		"error with exported fields":   refusedValue[error](&fs.PathError{}, "send an error as a string"),
		"interface":                    refusedValue([]fmt.Stringer{time.Second}, "use a concrete type", intactValue([]time.Duration{time.Second})),
		"opaque protobuf":              refusedValue(&opaqueMessage{"a", "b"}, "field hiddenName of client_test.opaqueMessage; use package protocodec"),
		"protobuf oneof": refusedValue(frame, "use package protocodec", func(t *testing.T, c *client.Client, name string) {
			ch := client.NewChan[*coordv1.Op](c, name, 1, client.WithCodec(protocodec.New[*coordv1.Op]()))
			ch.Send(frame)
			got, _ := ch.Recv()
			wantEqual(t, name, cmp.Diff(frame, got, protocmp.Transform()), "")
		}),
		"embedded time": refusedValue(struct {
			time.Time
			Label string
		}{}, inherited, intactValue(labelled[string]{someTime, "a"}), intactValue(struct {
			At    time.Time
			Label string
		}{someTime, "a"})),
		"embedded unmarshaler": refusedValue(struct {
			validated
			Label string
		}{}, inherited),
		"embedded twice over": refusedValue(struct{ inheritsTime }{}, "field Label of client_test.inheritsTime"),
		"embedded *big.Int":   refusedValue(struct{ *big.Int }{big.NewInt(1)}, inherited, intactValue(struct{ N *big.Int }{big.NewInt(1)})),
		"embedded pointer": refusedValue(struct{ *numbered }{&numbered{1}}, "embed it by value, or export its type",
			intactValue(struct{ numbered }{numbered{1}}), intactValue(struct{ *Numbered }{&Numbered{1}})),
		"shadowed field": refusedValue(struct {
			ormModel
			ID uuid
		}{}, "different names with json tags", intactValue(struct {
			ormModel
			ID uuid `json:"uuid"`
		}{ormModel{ID: 1}, uuid{2}})),
		"only a marshaler":      refusedValue(oneWayJob{"a"}, oneWay, intactValue(twoWayJob{oneWayJob{"a"}}), intactValue(json.RawMessage(`"file:a"`))),
		"only a marshaler, key": refusedValue(map[oneWayStatus]int{}, oneWay),
		"only an unmarshaler":   refusedValue(dollars(1999), "implement a marshaler", intactValue(twoWayDollars{1999})),
		"failed validation":     refusedValue([]validated{{}}, "the name is required"),
		"unmarshaler panics":    refusedValue(panicky{1}, "not implemented"),
		"mismatched methods":    refusedValue(shortDate{someTime}, "implement a marshaler that matches the unmarshaler"),
		"big.Int in a map":      refusedValue(map[string]big.Int{}, "use a *big.Int", intactValue(map[string]*big.Int{"a": big.NewInt(1)})),
		"struct keys":           refusedValue(map[struct{ X, Y int }]int{}, "use strings or integers as keys", intactValue(map[string]int{"1,2": 3})),
		"array keys":            refusedValue(map[[2]byte]int{{1, 2}: 3}, "use strings or integers as keys", intactValue(map[uuid]int{{2}: 3})),
		"bool keys":             refusedValue(map[bool]int{true: 1}, "use strings or integers as keys", intactValue(map[float64]int{1.5: 1})),
		"complex number":        refusedValue(1i, "replace it with plain data", intactValue([2]float64{0, 1})),
		"function": refusedValue(struct{ Cancel func() }{}, `tag its field json:"-"`, intactValue(struct {
			Cancel func() `json:"-"`
		}{})),
		"keys in an interface": refusedValue(map[any]int{1: 1}, "use strings or integers as keys", intactValue(map[int]int{1: 1})),
		"colliding keys":       refusedValue(map[time.Time]int{someTime: 1, someTime.In(time.FixedZone("X", 0)): 2}, "duplicate"),
		"Latin-1":              refusedValue("caf\xe9", "send a []byte", intactValue([]byte("caf\xe9"))),
		"Latin-1 key":          refusedValue[any](map[string]int{"caf\xe9": 1}, "send a []byte"),
		"cycle":                refusedValue(cyclic, "cycle"),
		"NaN":                  refusedValue(math.NaN(), "NaN"),
		"channel":              refusedValue(make(chan int), "replace it with plain data"),
	})
}

type inheritsTime struct {
	time.Time
	Label string
}

// checkKey stores a key and reads it back. The call that fails, if any, must return the text refusal.
func checkKey[K comparable](key K, refusal string) valueCase {
	return func(t *testing.T, c *client.Client, name string) {
		m := client.NewMap[K, int](c, name)
		var got client.Entry[K, int]
		err := m.StoreContext(t.Context(), key, 1)
		if err == nil {
			got, err = firstOf(m.All(t.Context()))
		}
		if refusal == "" && (err != nil || got.Key != key) || refusal != "" && (!errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), refusal)) {
			t.Errorf("%s: the key %v came back as %v, %v", name, key, got.Key, err)
		}
	}
}

// A decodeOnlyKey is stored as a number, which its UnmarshalText would misread.
type decodeOnlyKey int

func (k *decodeOnlyKey) UnmarshalText(text []byte) error { *k = decodeOnlyKey(len(text)); return nil }

func TestMapKeysComeBackUnchanged(t *testing.T) {
	checkValues(t, map[string]valueCase{
		"Latin-1":             checkKey("caf\xe9", ""),
		"integer":             checkKey(uint64(math.MaxUint64), ""),
		"UUID":                checkKey(uuid{1}, ""),
		"enum":                checkKey(payStatus(1), ""),
		"address":             checkKey(netip.MustParseAddr("::1"), ""),
		"only an unmarshaler": checkKey(decodeOnlyKey(7), ""),
		"string in an any":    checkKey[any]("1", ""),
		"integer in an any":   checkKey[any](1, "give the Map a concrete key type"),
		"only a marshaler":    checkKey(oneWayStatus(16), "needs both MarshalText and UnmarshalText"),
		"embedded time":       checkKey(inheritsTime{someTime, "a"}, "omits the field Label"),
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
