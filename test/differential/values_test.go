package differential

import (
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"os"
	"strings"
	"testing"
	"time"

	"coordd.dev/client"
)

// A difference is one that the programs allow for.
type difference int

const (
	servedInOrder difference = iota + 1
	sameHandle
	counterStays
	selectReturnsError
	comparedAsBytes
	refused
	numbersInAny
	timeLocation
	failureInHandle
	typeRefusedFirst
)

func TestDifferencesAreListed(t *testing.T) {
	manual, err := os.ReadFile("../../docs/go.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range map[difference]string{
		servedInOrder:      "Waiters are served in order",
		sameHandle:         "the same `Mutex` value that you locked",
		counterStays:       "panics, and leaves the counter unchanged",
		selectReturnsError: "returns `ErrClosed` instead of panicking",
		comparedAsBytes:    "compared by their encoding",
		refused:            "refused with `ErrInvalid`",
		numbersInAny:       "arrives as a `float64`",
		timeLocation:       "the name of its location",
		failureInHandle:    "only in the handle that saw it",
		typeRefusedFirst:   "panics before the function runs",
	} {
		if !strings.Contains(string(manual), text) {
			t.Errorf("docs/go.md does not say %q", text)
		}
	}
}

// A sample is a value that programs send.
type sample[T any] struct {
	sent       T
	difference difference // 0 if the value arrives unchanged
	arrives    T          // unless it is refused
}

// expected returns the value with which the standard library must behave like the client.
func (s sample[T]) expected() T {
	if s.difference == refused {
		panic(client.ErrInvalid)
	}
	if s.difference != 0 {
		return s.arrives
	}
	return s.sent
}

func same[T any](values ...T) (samples []sample[T]) {
	for _, v := range values {
		samples = append(samples, sample[T]{sent: v})
	}
	return samples
}

func invalid[T any](v T) sample[T] { return sample[T]{sent: v, difference: refused} }

type (
	private struct{ path string }
	mixed   struct {
		ID   int
		note string
	}
	base     struct{ ID int }
	embedded struct {
		base
		Name string
	}
	embeddedPointer struct{ *base }
	stamped         struct {
		time.Time
		Name string
	}
	report struct {
		Path string
		Err  error
	}
)

// valueTypes returns a constructor of programs for each type of values.
func valueTypes() []func(seed uint64) runner {
	const equalByValue, equalByIdentity = true, false // comparedAsBytes
	day, failure := time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC), errors.New("disk full")
	const offset = 17 * 60 // of no real location
	return []func(uint64) runner{
		of(equalByValue, same[int64](0, 1, -1, math.MaxInt64, math.MaxInt64-1, math.MinInt64)),
		of(equalByValue, same[uint64](0, 1<<53+1, math.MaxUint64)),
		of(equalByValue, same(0, 0.1, math.MaxFloat64, math.SmallestNonzeroFloat64), invalid(math.NaN()), invalid(math.Inf(1))),
		of(equalByValue, same("", "null", "<é>\x00\u2028"), invalid("a\xff")),
		of(equalByValue, same(struct{}{})),
		of(equalByValue, nil, invalid(private{}), invalid(private{"a/b"})),
		of(equalByValue, nil, invalid(mixed{1, "x"})),
		of(equalByValue, same(embedded{}, embedded{base{1}, "a"}, embedded{base{2}, "a"})),
		of(equalByValue, nil, invalid(embeddedPointer{&base{1}})),
		of(equalByValue, nil, invalid(stamped{day, "a"})),
		of(equalByValue, same(report{}, report{Path: "a"}), invalid(report{"a", failure}), invalid(report{"a", &os.PathError{}})),
		of(equalByValue, same[error](nil), invalid(failure)),
		of(equalByValue, same[any](nil, "a", true, 0.5), invalid[any](failure), invalid[any](private{"a"}),
			sample[any]{7, numbersInAny, 7.0}, sample[any]{int64(1<<53 + 1), numbersInAny, json.Number("9007199254740993")}),
		of(equalByIdentity, same(time.Time{}, day),
			sample[time.Time]{day.In(time.FixedZone("Home", offset)), timeLocation, day.In(time.FixedZone("", offset))}),
		of(equalByIdentity, same(nil, new(0), new(7))),
		of(equalByIdentity, nil, invalid(&private{"a"})),
		of(equalByIdentity, same(nil, new(big.Int).Lsh(big.NewInt(1), 100))),
		of(equalByIdentity, same(*big.NewInt(7))),
		of(equalByIdentity, same(nil, []int{}, []int{1, 2})),
		of(equalByIdentity, same(nil, []byte{}, []byte{0xff})),
		of(equalByIdentity, nil, invalid([]private{{"a"}})),
		of(equalByIdentity, same(nil, map[int]string{}, map[int]string{1: "a"})),
	}
}
