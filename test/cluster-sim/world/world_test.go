package world

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/cluster-sim/trial"
)

var (
	caseFlag  = flag.String("case", "", "the case that TestCase runs")
	dirFlag   = flag.String("dir", "", "an empty directory for TestCase, in which it leaves result.json")
	traceFlag = flag.Bool("trace", false, "TestCase keeps the trace of a run without a violation")
)

// TestCase is the program that package search starts for each case.
func TestCase(t *testing.T) {
	if *caseFlag == "" {
		t.Skip("only for make cluster-sim")
	}
	c, err := trial.Parse(*caseFlag)
	if err != nil {
		t.Fatal(err)
	}
	limitProcessorTime(t)
	rpcs := countRPCs(t)
	Run(t, c, *dirFlag, func(r trial.Result) {
		rpcs.addTo(r.Reached)
		if r.Violation == nil && !*traceFlag {
			r.Trace = nil
		}
		data, err := json.Marshal(r)
		if err == nil {
			err = os.WriteFile(*dirFlag+"/result.json", data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		if r.Violation != nil {
			os.Exit(1)
		}
	})
}

// limitProcessorTime ends a run that spins. Most take a few seconds, but real time says little on a busy machine.
func limitProcessorTime(t *testing.T) {
	const seconds = 120
	exceeded := make(chan os.Signal, 1)
	signal.Notify(exceeded, syscall.SIGXCPU)
	if err := syscall.Setrlimit(syscall.RLIMIT_CPU, &syscall.Rlimit{Cur: seconds, Max: 2 * seconds}); err != nil {
		t.Fatal(err)
	}
	go func() {
		<-exceeded
		stacks := make([]byte, 1<<24)
		running := regexp.MustCompile(`(?s)goroutine \d+ \[runnable, synctest.*?\n\n`).FindAll(stacks[:runtime.Stack(stacks, true)], -1)
		fmt.Printf("The run has not ended after %d s of processor time.\n%s", seconds, slices.Concat(running...))
		os.Exit(1)
	}()
}

func TestSearchTakesEveryProcedure(t *testing.T) {
	for _, engine := range []trial.Engine{trial.Raft, trial.EmbeddedEtcd, trial.ExternalEtcd} {
		want, taken := len(procedures(engine)), map[string]bool{}
		for i := range uint64(want) {
			taken[chooseProcedure(trial.Case{Engine: engine, Seed: i * trial.ProcedureInterval, Only: trial.AnyProcedure}).name] = true
		}
		if len(taken) != want {
			t.Errorf("With engine %q, a search takes only %d of %d procedures; change trial.ProcedureInterval.", engine, len(taken), want)
		}
	}
}

// Some seeds run with Go's own runtime, so that they need no second build.
func TestSeeds(t *testing.T) {
	for seed := range uint64(testenv.Size(6, 10)) {
		c := trial.New(seed+1, 40)
		c.Only = map[uint64]string{5: "shards", 6: "flight"}[c.Seed]
		c.With, c.Without = []string{"none"}, []string{serviceName} // TLS and the service rely on the overlay
		if c.Seed == 4 {
			c.With = []string{"crowded"}
		}
		t.Run(fmt.Sprint(c.Seed), func(t *testing.T) {
			Run(t, c, t.TempDir(), func(r trial.Result) {
				if r.Violation != nil {
					t.Errorf("%s\n%s\nmake cluster-sim CASE='%s' has the same faults, with other timing.", r.Settings, r.Story(100), c)
				} else if len(r.Taken) == 0 || r.Entries == 0 {
					t.Errorf("The run has %d faults and %d entries.", len(r.Taken), r.Entries)
				}
			})
		})
	}
}
