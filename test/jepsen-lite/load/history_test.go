package load

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"coordd.dev/client/fence"
	"coordd.dev/test/jepsen-lite/history"
)

// A historyCase is a history with the checkers that must find violations in it, sorted and separated by
// commas. A checker is followed by "of" and the object if the violation is in another object than that
// of the test.
type historyCase struct{ name, ops, want string }

// checkHistories runs the checkers on each case. The operations are on object unless they say otherwise.
func checkHistories(t *testing.T, object string, check func([]*history.Op) []Verdict, cases []historyCase) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			verdicts := check(parseHistory(t, object, c.ops))
			if got := violated(object, verdicts); got != c.want {
				t.Errorf("these checkers found violations: %q, want %q", got, c.want)
				for _, v := range verdicts {
					t.Logf("%s of %s: %d operations %v %q", v.Checker, v.Object, v.Checked, v.Counts, v.Violations)
				}
			}
		})
	}
}

// violated returns the checkers that found violations, in the format of historyCase.
func violated(object string, verdicts []Verdict) string {
	var checkers []string
	for _, v := range verdicts {
		if len(v.Violations) == 0 {
			continue
		}
		if strings.HasPrefix(object, v.Object) {
			checkers = append(checkers, v.Checker)
		} else {
			checkers = append(checkers, v.Checker+" of "+v.Object)
		}
	}
	slices.Sort(checkers)
	return strings.Join(slices.Compact(checkers), ", ")
}

// parseHistory reads operations that are separated by semicolons. An operation has an ID, a verb, the times of
// its call and its return, and fields with the names that they have in the JSON of a history:
//
//	a lock 1-2 token=7          operation a, which succeeded
//	b lock 3-                   operation b, which never returned
//	c unlock 4-5 of=a sure=4    operation c, whose Parent is a, and whose LastValid is 4
//
// Other fields are:
//
//	on=OBJECT                   the object
//	fail, info                  the outcome
//	found, false                Found; it is true by default if the operation succeeded
//	busy, closed, cut_short     a Value, with Found false
//	stale                       the error of a server that refused the fencing token
//	arms=VERB,VERB:OBJECT       Arms
//	slots=N,N                   Slots
//	+KEY=VALUE@N                an entry
func parseHistory(t *testing.T, object, text string) []*history.Op {
	t.Helper()
	var ops []*history.Op
	for part := range strings.SplitSeq(text, ";") {
		words := strings.Fields(part)
		if len(words) < 3 {
			t.Fatalf("not an operation: %q", part)
		}
		from, to, _ := strings.Cut(words[2], "-")
		o := &history.Op{
			ID: history.ID(words[0]), Object: object, Verb: words[1],
			Call: parseNumber(t, from), Return: history.Never, Outcome: history.Unknown,
		}
		if to != "" {
			o.Return, o.Outcome, o.Found = parseNumber(t, to), history.OK, true
		}
		for _, field := range words[3:] {
			parseField(t, o, field)
		}
		ops = append(ops, o)
	}
	slices.SortStableFunc(ops, func(a, b *history.Op) int { return cmp.Compare(a.Call, b.Call) })
	return ops
}

func parseField(t *testing.T, o *history.Op, field string) {
	t.Helper()
	name, value, _ := strings.Cut(field, "=")
	switch name {
	case "on":
		o.Object = value
	case "fail", "info":
		o.Outcome, o.Found = history.Outcome(name), false
	case "found", "false":
		o.Found = name == "found"
	case busyResult, closedResult, cutShortResult:
		o.Value, o.Found = name, false
	case "overdue":
		o.Overdue = true
	case "stale":
		o.Error = fence.ErrStale.Error()
	case "of":
		o.Parent = history.ID(value)
	case "sure":
		o.LastValid = parseNumber(t, value)
	case "token":
		o.Token = uint64(parseNumber(t, value))
	case "session":
		o.Session = value
	case "n":
		o.N = parseNumber(t, value)
	case "key":
		o.Key = value
	case "value":
		o.Value = value
	case "old":
		o.Old = value
	case "arm":
		o.Arm = int(parseNumber(t, value))
	case "slots":
		for slot := range strings.SplitSeq(value, ",") {
			o.Slots = append(o.Slots, int(parseNumber(t, slot)))
		}
	case "arms":
		for arm := range strings.SplitSeq(value, ",") {
			verb, object, _ := strings.Cut(arm, ":")
			o.Arms = append(o.Arms, history.Arm{Object: cmp.Or(object, o.Object), Verb: verb})
		}
	default:
		key, ok := strings.CutPrefix(name, "+")
		if !ok {
			t.Fatalf("unknown field %q", field)
		}
		value, n, _ := strings.Cut(value, "@")
		o.Entries = append(o.Entries, history.Pair{Key: key, Value: value, N: parseNumber(t, n)})
	}
}

func parseNumber(t *testing.T, s string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
