package differential

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

const (
	numClients = 3
	maxSteps   = 30
	batchSize  = 200 // programs per cluster
)

var (
	firstSeed   = flag.Uint64("seed", 1, "the seed of the first program")
	numPrograms = flag.Int("programs", 0, "the number of programs (default: 600 with -short, otherwise 3,000)")
)

func TestSameAsGo(t *testing.T) {
	if *numPrograms == 0 {
		*numPrograms = testenv.Size(600, 3_000)
	}
	types, seen := valueTypes(), map[string]int{}
	for first := 0; first < *numPrograms; first += batchSize {
		var batch []runner
		for i := first; i < min(first+batchSize, *numPrograms); i++ {
			seed := *firstSeed + uint64(i)
			batch = append(batch, types[seed%uint64(len(types))](seed))
		}
		synctest.Test(t, func(t *testing.T) {
			cluster, clients := coordtest.New(t), make([]*client.Client, numClients)
			for i := range clients {
				clients[i] = cluster.Dial(client.WithLogger(slog.New(slog.DiscardHandler)))
			}
			for _, p := range batch {
				p.runOnClients(t, clients)
			}
		})
		for _, p := range batch { // outside the bubble, which cannot wait for a sync.Mutex
			p.compareWithGo(t, seen)
		}
	}
	t.Logf("%d programs: %v", *numPrograms, seen)
	for _, event := range []string{
		"mutex.Lock waited", "rw.Lock waited", "rw.RLock waited", "group.Wait waited", "group.Add panicked: negative", "cond.Wait waited",
		"once.Do waited", "once.Do exited", "once.Value panicked: boom", "map.CompareAndSwap returned", "map.Store panicked: invalid",
		"chan.Send waited", "chan.Recv waited", "chan.Close panicked: closed", "select waited", "select panicked: closed",
	} {
		if seen[event] == 0 && *numPrograms >= 600 {
			t.Errorf("in no program has %s", event)
		}
	}
}

// A runner is a program of any type.
type runner interface {
	runOnClients(t *testing.T, clients []*client.Client)
	compareWithGo(t *testing.T, seen map[string]int)
}

// A program is generated while it runs on the clients.
type program[T any] struct {
	seed         uint64
	random       *rand.Rand
	samples      []sample[T]
	equalByValue bool
	capacities   []int
	onceResult   sample[T]
	oncePanics   bool

	steps      []*step[T]
	processes  []*objects[T]
	addProcess func() // several may share a client
	ours       execution

	counter            int // of the wait group, without the tasks that wait for the gate
	hasTasks, gateOpen bool
}

type step[T any] struct {
	number, process int
	name            string
	call            func(*objects[T]) []any

	holds  string // the lock that the step acquires, until it is unlocked
	unlock func(*objects[T])
}

func of[T any](equalByValue bool, samples []sample[T], more ...sample[T]) func(seed uint64) runner {
	return func(seed uint64) runner {
		p := &program[T]{seed: seed, random: rand.New(rand.NewPCG(seed, 0)), samples: slices.Concat(samples, more), equalByValue: equalByValue}
		p.capacities = []int{pick(p, 0, 0, 1, 3), pick(p, 0, 1, 2)}
		p.onceResult, p.oncePanics = pick(p, p.samples...), p.random.IntN(4) == 0
		return p
	}
}

func (p *program[T]) runOnClients(t *testing.T, clients []*client.Client) {
	gate := make(chan struct{})
	p.addProcess = func() {
		p.processes = append(p.processes, p.clientObjects(clients[len(p.processes)%len(clients)], fmt.Sprint(p.seed), gate))
	}
	for range pick(p, 1, numClients, numClients, numClients) {
		p.addProcess()
	}
	if p.generate(); p.waiting("") > 0 {
		t.Fatalf("calls are still blocked at the end\n%v", p)
	}
}

func (p *program[T]) callAt(process int, name string, call func(*objects[T]) []any) *step[T] {
	s := &step[T]{number: len(p.steps), process: process, name: name, call: call}
	p.steps = append(p.steps, s)
	p.ours.start(func() []any { return call(p.processes[process]) })
	time.Sleep(10 * time.Millisecond)
	synctest.Wait()
	return s
}

// call runs a step in a random process. Goroutines that share a handle queue up in their process first, which gives
// an order that Go allows but does not choose. So either all steps share their handles, or none that hold or wait do.
func (p *program[T]) call(name string, call func(*objects[T]) []any) *step[T] {
	process := p.random.IntN(len(p.processes))
	busy := func(s *step[T]) bool {
		return s.process == process && (s.holds != "" || p.ours.outcome(s.number).end == blocked)
	}
	if len(p.processes) > 1 && slices.ContainsFunc(p.steps, busy) {
		process = len(p.processes)
		p.addProcess()
	}
	return p.callAt(process, name, call)
}

func (p *program[T]) do(name string, call func(*objects[T])) {
	p.call(name, func(o *objects[T]) []any { call(o); return nil })
}

// waiting returns the number of blocked steps whose names begin with prefix.
func (p *program[T]) waiting(prefix string) (n int) {
	for _, s := range p.steps {
		if strings.HasPrefix(s.name, prefix) && p.ours.outcome(s.number).end == blocked {
			n++
		}
	}
	return n
}

func (p *program[T]) compareWithGo(t *testing.T, seen map[string]int) {
	o, theirs, dump := p.standardObjects(), new(execution), make([]byte, 128<<10)
	for _, s := range p.steps {
		theirs.start(func() []any { return s.call(o) })
		for runtime.Gosched(); !allBlocked(dump[:runtime.Stack(dump, true)]); {
			runtime.Gosched()
		}
		for _, earlier := range p.steps[:s.number+1] {
			got, want := p.ours.outcome(earlier.number), theirs.outcome(earlier.number)
			if got.during > s.number {
				got = outcome{end: blocked}
			}
			if !reflect.DeepEqual(got, want) {
				t.Fatalf("after step %d, step %d has %+v, but %+v in Go\n%v", s.number, earlier.number, got, want, p)
			}
		}
		method, _, _ := strings.Cut(s.name, " ")
		got := p.ours.outcome(s.number)
		if seen[method+" "+got.end]++; got.during > s.number {
			seen[method+" waited"]++
		}
	}
}

// allBlocked reports whether all other goroutines of this package in a stack dump wait for a channel or in package sync.
func allBlocked(dump []byte) bool {
	for _, goroutine := range bytes.Split(dump, []byte("\n\n"))[1:] {
		_, state, _ := bytes.Cut(goroutine, []byte("["))
		waits := bytes.HasPrefix(state, []byte("sync.")) || bytes.HasPrefix(state, []byte("chan ")) || bytes.HasPrefix(state, []byte("select"))
		if !waits && (bytes.Contains(state, []byte("differential.")) || bytes.Contains(state, []byte("WaitGroup).Go"))) {
			return false
		}
	}
	return true
}

func (p *program[T]) String() string {
	lines := []string{fmt.Sprintf("-seed %d: values of type %v, capacities %v", p.seed, reflect.TypeFor[T](), p.capacities)}
	for _, s := range p.steps {
		lines = append(lines, fmt.Sprintf("%3d  process %d  %-40s %+v", s.number, s.process, s.name, p.ours.outcome(s.number)))
	}
	return strings.Join(lines, "\n")
}

const blocked = "blocked"

type outcome struct {
	end     string
	during  int // the step during which the call ended
	results []any
}

// An execution collects the outcomes of one run of a program.
type execution struct {
	mu       sync.Mutex
	outcomes []outcome // by step
}

func (e *execution) outcome(step int) outcome {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.outcomes[step]
}

func (e *execution) start(call func() []any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	step := len(e.outcomes)
	e.outcomes = append(e.outcomes, outcome{end: blocked})
	go func() {
		o := outcome{end: "exited"}
		defer func() {
			if r := recover(); r != nil {
				o.end = "panicked: " + cause(r)
			}
			e.mu.Lock()
			defer e.mu.Unlock()
			o.during = len(e.outcomes) - 1
			e.outcomes[step] = o
		}()
		o = outcome{end: "returned", results: call()}
	}()
}

// cause reduces a panic to what Go and the client have in common.
func cause(panicked any) string {
	switch err, _ := panicked.(error); {
	case errors.Is(err, client.ErrClosed), strings.HasSuffix(fmt.Sprint(panicked), "closed channel"):
		return "closed"
	case strings.Contains(fmt.Sprint(panicked), "negative"):
		return "negative"
	case errors.Is(err, client.ErrInvalid), errors.Is(err, client.ErrMismatch) && strings.Contains(err.Error(), "done without a value"):
		return "invalid"
	}
	return fmt.Sprint(panicked)
}
