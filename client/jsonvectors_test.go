package client_test

import (
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// writtenBy returns the texts of the shared vectors that match pattern, by file and name.
func writtenBy(t *testing.T, pattern string) map[[2]string]string {
	texts := map[[2]string]string{}
	for _, path := range must(filepath.Glob("../clients/vectors/values/written-by-" + pattern + ".json"))(t) {
		var file struct{ Values []struct{ Name, Text string } }
		testenv.Must(t, json.Unmarshal(must(os.ReadFile(path))(t), &file))
		for _, v := range file.Values {
			texts[[2]string{filepath.Base(path), v.Name}] = v.Text
		}
	}
	if len(texts) == 0 {
		t.Fatalf("no vectors match %s", pattern)
	}
	return texts
}

func TestVectorsWrittenByGo(t *testing.T) {
	got := map[[2]string]string{}
	for name, v := range map[string]any{
		"an int64 ID":              int64(1<<53 + 1),
		"the smallest int64":       int64(math.MinInt64),
		"the largest uint64":       uint64(math.MaxUint64),
		"the largest safe integer": int64(1<<53 - 1),
		"a big.Int":                new(big.Int).Lsh(big.NewInt(1), 100),
		"2^53+2 as a float":        float64(1<<53 + 2),
		"1e20 as a float":          1e20,
		"1e21 as a float":          1e21,
		"the largest float":        math.MaxFloat64,
		"the smallest float":       math.SmallestNonzeroFloat64,
		"negative zero":            math.Copysign(0, -1),
		"a float32":                float32(0.1),
		"escapes":                  "<a&b> \"\\\n\x00\u2028",
		"astral characters":        "é😀",
		"awkward keys":             map[string]any{"": 1, "__proto__": map[string]bool{"admin": true}, "constructor": nil},
		"integer keys":             map[int]string{-1: "a", 10: "b", 9: "c"},
		"nesting":                  []any{[]int{}, struct{}{}, []any{nil, []numbered{{1<<53 + 1}}}},
		"a time":                   someTime,
		"a duration":               90 * time.Second,
		"bytes":                    []byte{0, 0xff, 0xfe},
		"a nil slice":              []int(nil),
		"an API payload":           apiOrder{ID: math.MaxInt64, Status: 1, Total: decimal{1999, 2}, Items: []numbered{{1}}},
	} {
		got[[2]string{"written-by-go.json", name}] = string(must(client.JSON().Marshal(v))(t))
	}
	wantEqual(t, "difference", cmp.Diff(writtenBy(t, "go"), got), "")
}

// exactDocument decodes a document without rounding its integers.
func exactDocument(t *testing.T, text string) (v any) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	testenv.Must(t, d.Decode(&v))
	return v
}

// sameNumber compares two integers exactly, and other numbers as floats.
func sameNumber(a, b json.Number) bool {
	if !strings.ContainsAny(string(a+b), ".eE") {
		return a == b
	}
	x, _ := strconv.ParseFloat(string(a), 64)
	y, _ := strconv.ParseFloat(string(b), 64)
	return math.Float64bits(x) == math.Float64bits(y)
}

func TestVectorsOfEveryClientAreReadWithoutLoss(t *testing.T) {
	// Go's strings cannot hold half of a surrogate pair.
	pairs, surrogate := regexp.MustCompile(`(?i)\\\\|\\ud[89ab]..\\ud[c-f]..`), regexp.MustCompile(`(?i)\\ud[89a-f]`)
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		foreign, ch := client.NewChan[json.RawMessage](c, "c", 1, client.WithCodec(verbatim{})), client.NewChan[any](c, "c", 1)
		for name, text := range writtenBy(t, "*") {
			foreign.Send(json.RawMessage(text))
			v, _, err := ch.RecvContext(t.Context())
			if surrogate.MatchString(pairs.ReplaceAllString(text, "")) {
				if e, ok := errors.AsType[*client.DecodeError](err); !ok || string(e.Data) != text {
					t.Errorf("%s: got %v, %v, want an error with the bytes", name, v, err)
				}
				continue
			}
			testenv.Must(t, err)
			ch.Send(v)
			back, _ := foreign.Recv()
			if !cmp.Equal(exactDocument(t, text), exactDocument(t, string(back)), cmp.Comparer(sameNumber)) {
				t.Errorf("%s: %s was passed on as %s", name, text, back)
			}
		}
	})
}
