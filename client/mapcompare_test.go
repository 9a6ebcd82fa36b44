package client_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/client/protocodec"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// verbatim passes JSON through unchanged, like coordctl or a client in another language.
type verbatim struct{}

func (verbatim) Name() string                  { return "json" }
func (verbatim) Marshal(v any) ([]byte, error) { return v.(json.RawMessage), nil }
func (verbatim) Unmarshal(data []byte, v any) error {
	*v.(*json.RawMessage) = data
	return nil
}

func verbatimMap(c *client.Client, name string) *client.Map[string, json.RawMessage] {
	return client.NewMap[string, json.RawMessage](c, name, client.WithCodec(verbatim{}))
}

type (
	// A lenientState maps unknown names to "unknown".
	lenientState string

	// A hookedStep has its own UnmarshalJSON, which calls whileDecoding.
	hookedStep struct {
		Step int
		Note string `json:",omitempty"`
	}
)

var whileDecoding func(data []byte)

func (s *lenientState) UnmarshalText(text []byte) error {
	if *s = lenientState(bytes.ToLower(text)); *s != "paid" {
		*s = "unknown"
	}
	return nil
}

func (h *hookedStep) UnmarshalJSON(data []byte) error {
	if whileDecoding != nil {
		whileDecoding(data)
	}
	type plain hookedStep
	return json.Unmarshal(data, (*plain)(h))
}

// checkComparisons stores each document, and compares it with the value that Load returns.
func checkComparisons[V any](t *testing.T, cluster *coordtest.Cluster, matches bool, documents ...string) {
	t.Helper()
	for _, document := range documents {
		c := cluster.Dial()
		m, raw := client.NewMap[string, V](c, "m"), verbatimMap(c, "m")
		raw.Store("swap", json.RawMessage(document))
		raw.Store("delete", json.RawMessage(document))
		old, _ := m.Load("swap")
		swapped, swapErr := m.CompareAndSwapContext(t.Context(), "swap", old, old)
		deleted, deleteErr := m.CompareAndDeleteContext(t.Context(), "delete", old)
		stored, _ := raw.Load("swap")
		_, remains := raw.Load("delete")
		testenv.Must(t, c.Close())
		got := fmt.Sprint(swapped, deleted, !remains, string(stored) != document, errors.Is(swapErr, client.ErrMismatch), errors.Is(deleteErr, client.ErrMismatch))
		if want := map[bool]string{true: "true true true true false false", false: "false false false false true true"}[matches]; got != want {
			t.Errorf("%s as a %T: swapped, deleted, gone, rewritten and mismatches are %s, want %s", document, old, got, want)
		}
	}
}

func TestComparisonOfOtherEncodings(t *testing.T) {
	type record struct {
		N      int64
		F      float64
		Small  float32 `json:",omitempty"`
		S      string
		Note   string `json:",omitempty"`
		On     bool   `json:",omitempty"`
		P      *int
		Next   *record `json:",omitempty"`
		List   []hookedStep
		Pair   [2]string
		ByName map[string]hookedStep `json:",omitempty"`
		Any    any
		At     time.Time    `json:",omitzero"`
		State  lenientState `json:",omitempty"`
		Hidden int          `json:"-"`
	}
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		checkComparisons[record](t, cluster, true,
			`{}`, " {\"S\": \"a\",\n \"N\": 1}\n", `{"n":1,"s":"a","note":""}`,
			`{"S":"<é\u00e9\/\ud83d\ude00\ufffd>"}`, `{"F":1.0,"Any":[1e3,-0.0,{"b":1,"a":2}]}`, `{"N":9007199254740993,"Any": 9007199254740993}`, `{"Small":0.1}`,
			`{"P":null,"Next":null,"List":null,"Note":null}`, `{"Note":"","On":false,"Small":0,"ByName":{}}`,
			`{"List":[{"Note":"","Step":1}],"ByName":{"a":{},"A":{"step":2}}}`, `{"State":"PAID"}`,
			`{"At":"2027-01-02T03:04:05+00:00"}`, `{"At":"2027-01-02T03:04:05.000Z"}`, `{"At":"0001-01-01T00:00:00Z"}`)
		checkComparisons[record](t, cluster, false,
			`{"New":1}`, `{"New":0}`, `{"New":""}`, `{"New":false}`, `{"New":null}`, `{"New":{}}`, `{"New":{"A":["a"]}}`, `{"Hidden":1}`,
			`{"Next":{"New":"a"}}`, `{"List":[{},{"New":""}]}`, `{"ByName":{"a":{"New":true}}}`, `{"Pair":["a","b","c"]}`,
			`{"F":9007199254740993}`, `{"Small":0.123456789}`, `{"Small":1e-60}`,
			`{"N":1,"N":2}`, `{"S":"a","s":"a"}`, `{"s":"a","S":"b"}`, `{"note":"a","Note":""}`,
			`{"N":null}`, `null`, `{"State":"refunded"}`)
		checkComparisons[int](t, cluster, true, "1\n")
		checkComparisons[any](t, cluster, true, `{"b": 1.0, "a": "<"}`)
		checkComparisons[json.RawMessage](t, cluster, true, `{"b": 1e999, "a": "<"}`)
	})
}

func TestComparisonOfOtherValuesFailsQuietly(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		var log logBook
		c := cluster.Dial(log.option())
		m, raw := client.NewMap[string, numbered](c, "m"), verbatimMap(c, "m")
		wantEqual(t, "swapped a missing key", m.CompareAndSwap("k", numbered{}, numbered{}), false)
		for _, document := range []string{`{"ID":2}`, `{"ID":2,"New":1}`, `{"ID":"1"}`, `{"ID":1.0}`, `{"ID":1}x`, ``} {
			raw.Store("k", json.RawMessage(document))
			before := logIndex(t, c)
			wantEqual(t, "swapped "+document, m.CompareAndSwap("k", numbered{1}, numbered{}), false)
			wantEqual(t, "log entries", logIndex(t, c)-before, 1)
		}
		raw.Store("one", json.RawMessage(`1`))
		before := logIndex(t, c)
		wantEqual(t, "swapped raw bytes", client.NewMap[string, string](c, "raw", client.WithCodec(client.Raw())).CompareAndSwap("k", "a", "b"), false)
		wantEqual(t, "swapped identical bytes", client.NewMap[string, int](c, "m").CompareAndSwap("one", 1, 2), true)
		wantEqual(t, "log entries", logIndex(t, c)-before, 2)
		testenv.Must(t, c.Close())
		wantEqual(t, "log", log.String(), "")
	})
}

// A codec in another package cannot show that it decodes without loss.
func TestComparisonWithOtherCodecs(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		verbatimMap(c, "m").Store("k", json.RawMessage(`{"ID":1,"New":1}`))
		custom := client.NewMap[string, numbered](c, "m", client.WithCodec(struct{ client.Codec }{client.JSON()}))
		wantErr(t, errOf(custom.CompareAndSwapContext(ctx, "k", numbered{1}, numbered{2})), client.ErrMismatch)
		wantEqual(t, "swapped another value", custom.CompareAndSwap("k", numbered{2}, numbered{3}), false)

		codec := protocodec.New[*coordv1.CloseChannel]()
		reordered := "\x10\x01\x0a\x01a" // field 2, then field 1
		client.NewMap[string, string](c, "p", client.WithCodec(codecNamed{client.Raw(), codec.Name()})).Store("k", reordered)
		messages := client.NewMap[string, *coordv1.CloseChannel](c, "p", client.WithCodec(codec))
		old, _ := messages.Load("k")
		wantEqual(t, "swapped a message from another build", messages.CompareAndSwap("k", old, old), true)
	})
}

type codecNamed struct {
	client.Codec
	name string
}

func (c codecNamed) Name() string { return c.name }

// onceWhileDecoding runs f between the read of a comparison and its second attempt.
func onceWhileDecoding(t *testing.T, f func()) {
	once := sync.OnceFunc(f)
	whileDecoding = func(data []byte) {
		if bytes.Contains(data, []byte(" ")) { // not the client's own encoding
			once()
		}
	}
	t.Cleanup(func() { whileDecoding = nil })
}

func TestComparisonRacesWithAWrite(t *testing.T) {
	for written, want := range map[string]string{
		`{"Step":1}`:         `true false {"Step":2}`,
		`{"step": 1}`:        `true false {"Step":2}`,
		`{"Step":3}`:         `false false {"Step":3}`,
		`{"Step":1,"New":1}`: `false true {"Step":1,"New":1}`,
	} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			m, raw := client.NewMap[string, hookedStep](cluster.Dial(), "m"), verbatimMap(cluster.Dial(), "m")
			raw.Store("k", json.RawMessage(`{"Step": 1}`))
			onceWhileDecoding(t, func() { raw.Store("k", json.RawMessage(written)) })
			swapped, err := m.CompareAndSwapContext(t.Context(), "k", hookedStep{Step: 1}, hookedStep{Step: 2})
			stored, _ := raw.Load("k")
			wantEqual(t, "after a write of "+written, fmt.Sprintf("%t %t %s", swapped, errors.Is(err, client.ErrMismatch), stored), want)
		})
	}
}

// A tappedConn calls a function before each write.
type tappedConn struct {
	net.Conn
	before func([]byte)
}

func (c tappedConn) Write(b []byte) (int, error) {
	c.before(b)
	return c.Conn.Write(b)
}

// The three requests are the first attempt, the read and the second attempt.
func TestInterruptedComparisonIsUnknownOnlyDuringAWrite(t *testing.T) {
	for request, wantUnknown := range []bool{true, false, true} {
		inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
			const key = "a key that appears in no other message"
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var requests atomic.Int64
			c := cluster.Dial(client.WrapConns(func(conn net.Conn) net.Conn {
				return tappedConn{conn, func(b []byte) {
					if bytes.Contains(b, []byte(key)) && requests.Add(1) == int64(request+1) {
						cancel()
						time.Sleep(time.Millisecond)
					}
				}}
			}))
			verbatimMap(cluster.Dial(), "m").Store(key, json.RawMessage(` 1`))
			swapped, err := client.NewMap[string, int](c, "m").CompareAndSwapContext(ctx, key, 1, 2)
			if swapped || !errors.Is(err, context.Canceled) || errors.Is(err, client.ErrUnknown) != wantUnknown {
				t.Errorf("cancelled during request %d: got %t, %v", request, swapped, err)
			}
		})
	}
}

// acquireOnlyNode serves one map entry to a principal that has the acquire permission but may not read.
func acquireOnlyNode(stored []byte, denials *atomic.Int64) *scripted {
	return &scripted{stream: func(_ *coordv1.Attach, s coordv1.SessionService_AttachServer) error {
		for {
			request, err := s.Recv()
			if err != nil {
				return err
			}
			outcomes := new(coordv1.Outcomes)
			for _, op := range request.GetOps().GetOps() {
				out := &coordv1.Outcome{Seq: op.GetSeq(), Code: coordv1.Code_CODE_DONE}
				switch op := op.GetMapOp(); op.GetVerb() {
				case coordv1.MapVerb_MAP_VERB_LOAD:
					out.Code = coordv1.Code_CODE_FORBIDDEN
					denials.Add(1)
				case coordv1.MapVerb_MAP_VERB_LOAD_OR_STORE:
					out.Value, out.Data = 1, stored
				case coordv1.MapVerb_MAP_VERB_COMPARE_AND_SWAP:
					if bytes.Equal(op.GetOld(), stored) {
						out.Value, stored = 1, op.GetValue()
					}
				}
				outcomes.Outcomes = append(outcomes.Outcomes, out)
			}
			if err := s.Send(&coordv1.AttachResponse{Frame: &coordv1.AttachResponse_Outcomes{Outcomes: outcomes}}); err != nil {
				return err
			}
		}
	}}
}

func TestComparisonWithoutReadPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var denials atomic.Int64
		m := client.NewMap[string, numbered](acquireOnlyNode([]byte(`{"id": 1}`), &denials).dial(t), "m")
		wantEqual(t, "swapped another value", m.CompareAndSwap("k", numbered{7}, numbered{8}), false)
		old, _ := m.LoadOrStore("k", numbered{})
		wantEqual(t, "swapped the loaded value", m.CompareAndSwap("k", old, numbered{2}), true)
		wantEqual(t, "swapped it again", m.CompareAndSwap("k", old, numbered{3}), false)
		wantEqual(t, "swapped the new value", m.CompareAndSwap("k", numbered{2}, numbered{3}), true)
		wantEqual(t, "denied reads", denials.Load(), 1)
		time.Sleep(time.Minute)
		m.CompareAndSwap("k", old, old)
		wantEqual(t, "denied reads after a minute", denials.Load(), 2)
	})
}

// BenchmarkCompareAndSwap measures successful increments of one counter, and a comparison that fails.
func BenchmarkCompareAndSwap(b *testing.B) {
	for _, writers := range []int{1, 8} {
		b.Run(fmt.Sprintf("writers=%d", writers), func(b *testing.B) {
			cluster := coordtest.NewCluster(b, 3)
			var maps []*client.Map[string, int]
			for range writers {
				maps = append(maps, client.NewMap[string, int](cluster.Dial(), "m"))
			}
			maps[0].Store("k", 0)
			b.ResetTimer()
			var wg sync.WaitGroup
			for _, m := range maps {
				wg.Go(func() {
					for n, _ := m.Load("k"); n < b.N; n, _ = m.Load("k") {
						m.CompareAndSwap("k", n, n+1)
					}
				})
			}
			wg.Wait()
			b.StopTimer()
		})
	}
	b.Run("failing", func(b *testing.B) {
		m := client.NewMap[string, int](coordtest.NewCluster(b, 3).Dial(), "m")
		m.Store("k", 0)
		for b.Loop() {
			m.CompareAndSwap("k", 1, 2)
		}
	})
}
