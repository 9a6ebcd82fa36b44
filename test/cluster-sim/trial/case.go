package trial

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// DefaultSteps is the number of steps in a case that names none.
const DefaultSteps = 300

// AnyProcedure, as the value of [Case.Only], runs the operating procedure that the seed selects.
const AnyProcedure = "procedures"

// ProcedureInterval is the number of seeds after which a search adds a run of a procedure. It must be coprime to the
// number of procedures, so that the search takes them in turn.
const ProcedureInterval = 5

// An Engine stores the cluster's log. The zero value is Raft.
type Engine string

// The engines.
const (
	Raft         Engine = ""
	EmbeddedEtcd Engine = "etcd"
	ExternalEtcd Engine = "etcd-external"
)

// ParseEngine returns the engine with the given name.
func ParseEngine(name string) (Engine, error) {
	switch e := Engine(name); e {
	case "raft":
		return Raft, nil
	case EmbeddedEtcd, ExternalEtcd:
		return e, nil
	default:
		return Raft, errors.New("the engines are raft, etcd and etcd-external")
	}
}

// A Case describes one run. Its text, such as "seed=7 steps=0-3,17 without=mutex schedule=2", repeats the run.
type Case struct {
	Engine   Engine
	Seed     uint64   // chooses the settings, the workloads and the steps
	Steps    []int    // the numbers of the steps that are taken, in rising order
	Only     string   // a workload or procedure that runs in place of the seed's workloads
	Without  []string // workloads that are left out
	With     []string // conditions that apply in place of those of the seed, such as "slow-disk" or "none"
	Schedule uint64   // chooses latencies and the order of goroutines, together with Seed
}

// New returns the case of a seed with its first n steps.
func New(seed uint64, n int) Case {
	c := Case{Seed: seed, Steps: make([]int, n)}
	for i := range c.Steps {
		c.Steps[i] = i
	}
	return c
}

// String returns the text that Parse reads.
func (c Case) String() string {
	text := fmt.Sprintf("seed=%d", c.Seed)
	if c.Engine != Raft {
		text += " engine=" + string(c.Engine)
	}
	if !slices.Equal(c.Steps, New(0, DefaultSteps).Steps) {
		text += " steps=" + formatRanges(c.Steps)
	}
	if c.Only != "" {
		text += " only=" + c.Only
	}
	if len(c.Without) > 0 {
		text += " without=" + strings.Join(c.Without, ",")
	}
	if len(c.With) > 0 {
		text += " with=" + strings.Join(c.With, ",")
	}
	if c.Schedule != 0 {
		text += fmt.Sprintf(" schedule=%d", c.Schedule)
	}
	return text
}

// Parse reads the text of a case.
func Parse(text string) (c Case, err error) {
	c = New(0, DefaultSteps)
	if !strings.Contains(text, "seed=") {
		return c, fmt.Errorf("case %q: it has no seed; write seed=NUMBER", text)
	}
	for field := range strings.FieldsSeq(text) {
		switch name, value, _ := strings.Cut(field, "="); name {
		case "seed":
			c.Seed, err = strconv.ParseUint(value, 10, 64)
		case "engine":
			c.Engine, err = ParseEngine(value)
		case "schedule":
			c.Schedule, err = strconv.ParseUint(value, 10, 64)
		case "steps":
			c.Steps, err = parseRanges(value)
		case "only":
			c.Only = value
		case "without":
			c.Without = strings.Split(value, ",")
		case "with":
			c.With = strings.Split(value, ",")
		default:
			err = errors.New("the fields of a case are seed, engine, steps, only, without, with and schedule")
		}
		if err != nil {
			return c, fmt.Errorf("case %q: %s: %w", text, field, err)
		}
	}
	return c, nil
}

func formatRanges(numbers []int) string {
	var ranges []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[0]+n {
			n++
		}
		text := strconv.Itoa(numbers[0])
		if n > 1 {
			text += "-" + strconv.Itoa(numbers[n-1])
		}
		ranges, numbers = append(ranges, text), numbers[n:]
	}
	return strings.Join(ranges, ",")
}

func parseRanges(text string) (numbers []int, err error) {
	for r := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == ',' }) {
		from, to, isRange := strings.Cut(r, "-")
		if !isRange {
			to = from
		}
		first, err1 := strconv.ParseUint(from, 10, 16)
		last, err2 := strconv.ParseUint(to, 10, 16)
		if err1 != nil || err2 != nil || last < first || len(numbers) > 0 && int(first) <= numbers[len(numbers)-1] {
			return nil, errors.New("write rising numbers below 65536, such as 0-3,17")
		}
		for n := int(first); n <= int(last); n++ {
			numbers = append(numbers, n)
		}
	}
	return numbers, nil
}
