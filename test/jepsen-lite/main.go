package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"coordd.dev/test/jepsen-lite/load"
	"coordd.dev/test/jepsen-lite/rig"
)

func main() {
	if config, ok := os.LookupEnv(workerEnv); ok {
		exit(runWorker(config))
	}
	s, err := parseFlags(os.Args[1:], os.Stdout)
	switch {
	case errors.Is(err, flag.ErrHelp):
		os.Exit(0)
	case err != nil:
		fmt.Fprintf(os.Stderr, "jepsen-lite: %v\n", err)
		os.Exit(2)
	case s.list:
		s.printList(os.Stdout)
		os.Exit(0)
	}
	if !s.proxies {
		code, done, err := rig.Isolate()
		if done {
			os.Exit(code)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "jepsen-lite: cannot create namespaces, so proxies connect the nodes: %v\n", err)
			s.proxies = true
		}
	}
	debug.SetGCPercent(400) // this process forwards all packets and serves all disks, so its pauses affect every node
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	exit(run(ctx, s, os.Stdout))
}

func exit(err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "jepsen-lite: %v\n", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// settings are the values of the flags.
type settings struct {
	duration      time.Duration
	seed          uint64
	numNodes      int
	numClients    int
	pace          time.Duration
	reportDir     string
	keep          bool
	proxies       bool
	engine        engine
	release       string
	editsFile     string
	delegation    bool
	list          bool
	faultPatterns []string // empty for all faults
	workloadNames []string // empty for all workloads
}

const usage = `Make faults in a cluster while clients use it, and check the answers that they get.

  go run ./test/jepsen-lite                                   run for 100 seconds with a random seed
  go run ./test/jepsen-lite -duration 20m -nodes 5            run longer, with more nodes
  go run ./test/jepsen-lite -faults 'disk: *' -workloads map  make some faults, run some workloads
  go run ./test/jepsen-lite -engine etcd-external             keep the log in an etcd cluster
  go run ./test/jepsen-lite -delegation                       let clients keep locks that nobody else wants
  go run ./test/jepsen-lite -release v1.0                     mix in nodes and clients of a release
  go run ./test/jepsen-lite -list                             list all faults and workloads

As root, or if you may create namespaces, each node and client gets its own network. Otherwise, and
with -proxies, they use loopback addresses behind proxies, which cannot make all network faults.
Disk faults need /dev/fuse and root. The report lists the faults that were skipped.

`

func parseFlags(args []string, out io.Writer) (settings, error) {
	s := settings{engine: engines()[0]}
	f := flag.NewFlagSet("jepsen-lite", flag.ContinueOnError)
	f.SetOutput(out)
	f.Usage = func() {
		fmt.Fprint(out, usage)
		f.PrintDefaults()
	}
	f.DurationVar(&s.duration, "duration", 100*time.Second, "`duration` of the part of the run that has faults")
	f.Uint64Var(&s.seed, "seed", 0, "seed of all random choices; 0 picks one")
	f.IntVar(&s.numNodes, "nodes", 3, "number of nodes: 3 or 5")
	f.IntVar(&s.numClients, "clients", 3, "number of client processes")
	f.DurationVar(&s.pace, "pace", 20*time.Millisecond, "average pause of a client's goroutine between two rounds of its workload")
	f.StringVar(&s.reportDir, "out", "", "`directory` for the report; without it only a failed run writes one")
	f.BoolVar(&s.keep, "keep", false, "keep histories, logs and data even if the run passes")
	f.BoolVar(&s.proxies, "proxies", false, "connect the nodes through proxies on loopback instead of namespaces")
	f.StringVar(&s.release, "release", "", "`commit` or tag of the previous release, which some nodes and clients run")
	f.StringVar(&s.editsFile, "edits", "", "JSON `file` with edits to the sources of nodes and clients; test/planted passes its bugs in it")
	f.BoolVar(&s.delegation, "delegation", false, "let the clients keep locks that nobody else wants (client.WithDelegation)")
	f.BoolVar(&s.list, "list", false, "list all faults and workloads, and exit")
	f.Func("engine", "where the nodes keep their log: `raft|etcd|etcd-external`; etcd runs inside the nodes, etcd-external beside them (default raft)",
		func(name string) (err error) {
			s.engine, err = findEngine(name)
			return err
		})
	faults := f.String("faults", "", "comma-separated `patterns` of the faults to make, such as '*killed,disk: *'")
	workloads := f.String("workloads", "", "comma-separated `names` of the workloads to run")
	if err := f.Parse(args); err != nil {
		return s, err
	}
	split := func(list string) []string {
		return strings.FieldsFunc(list, func(c rune) bool { return c == ',' })
	}
	s.faultPatterns, s.workloadNames = split(*faults), split(*workloads)
	if s.seed == 0 {
		s.seed = uint64(time.Now().UnixNano()) % 1_000_000
	}
	return s, s.validate(f.Args())
}

// validate returns all errors in the settings. args are the arguments that are no flags.
func (s settings) validate(args []string) error {
	var errs []error
	if len(args) > 0 {
		errs = append(errs, fmt.Errorf("unexpected argument %q: there are only flags; see -help", args[0]))
	}
	if s.numNodes != 3 && s.numNodes != 5 {
		errs = append(errs, fmt.Errorf("-nodes %d: must be 3 or 5", s.numNodes))
	}
	if s.numClients < 1 || s.numClients > 16 {
		errs = append(errs, fmt.Errorf("-clients %d: must be 1 to 16", s.numClients))
	}
	if s.duration <= 0 || s.pace <= 0 {
		errs = append(errs, errors.New("-duration and -pace must be positive"))
	}
	known := map[string]bool{}
	for _, l := range load.Workloads() {
		known[l.Name] = true
	}
	for _, name := range s.workloadNames {
		if !known[name] {
			errs = append(errs, fmt.Errorf("-workloads %s: no such workload; see -list", name))
		}
	}
	found := false
	for _, f := range allFaults(s.engine) {
		ok, err := matches(s.faultPatterns, f.kind)
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
		found = found || ok
	}
	if !found {
		errs = append(errs, fmt.Errorf("-faults %s: no fault matches; see -list", strings.Join(s.faultPatterns, ",")))
	}
	return errors.Join(errs...)
}

func (s settings) printList(out io.Writer) {
	fmt.Fprintln(out, "Faults:")
	for _, f := range allFaults(s.engine) {
		fmt.Fprintf(out, "  %s\n", f.kind)
	}
	fmt.Fprintln(out, "\nWorkloads:")
	for _, l := range load.Workloads() {
		fmt.Fprintf(out, "  %-12s %s\n", l.Name, l.About)
	}
}

// command returns the command line that repeats the run.
func (s settings) command() string {
	args := []string{"go run ./test/jepsen-lite", "-seed", fmt.Sprint(s.seed), "-duration", s.duration.String()}
	add := func(isSet bool, words ...string) {
		if isSet {
			args = append(args, words...)
		}
	}
	add(s.engine.name != engines()[0].name, "-engine", s.engine.name)
	add(s.numNodes != 3, "-nodes", fmt.Sprint(s.numNodes))
	add(s.numClients != 3, "-clients", fmt.Sprint(s.numClients))
	add(s.pace != 20*time.Millisecond, "-pace", s.pace.String())
	add(s.proxies, "-proxies")
	add(s.release != "", "-release", s.release)
	add(s.delegation, "-delegation")
	add(len(s.faultPatterns) > 0, "-faults", "'"+strings.Join(s.faultPatterns, ",")+"'")
	add(len(s.workloadNames) > 0, "-workloads", strings.Join(s.workloadNames, ","))
	return strings.Join(args, " ")
}

// An engine says where the nodes keep their log, and what that changes in a run.
type engine struct {
	name     string   // value of the flag -engine
	flags    []string // of coordd
	external bool     // the log is in an etcd cluster beside the nodes, which has its own faults

	// waitsForDisk says that a node waits while its disk hangs. With raft the node ends instead.
	waitsForDisk bool

	// recoveryLimit is how soon after a fault operations must succeed again, and recoveryReason why.
	recoveryLimit  time.Duration
	recoveryReason string

	first       []string // kinds of faults that come early, so that short runs have them too
	prolonged   []string // kinds of faults that also have a long variant, during which progress is checked
	unsupported []unsupportedFaults
}

// unsupportedFaults are the faults whose kind matches a pattern. An engine cannot have them.
type unsupportedFaults struct{ pattern, reason string }

// engines returns all engines, the default one first.
func engines() []engine {
	return []engine{
		{
			name: "raft", recoveryLimit: 5 * time.Second,
			recoveryReason: "an election takes up to a second, and clients pause before they try again",
			first:          []string{"disk: power failure of a leader that writes", "process: leader killed"},
		},
		{
			name: "etcd", flags: []string{"--engine", "etcd"}, waitsForDisk: true, recoveryLimit: 5 * time.Second,
			recoveryReason: "an election of etcd takes up to a second, and clients pause before they try again",
			first:          []string{"network: leader alone (prolonged)"},
			prolonged:      []string{"network: leader alone", "process: leader killed", "process: leader paused"},
			unsupported: []unsupportedFaults{
				{"disk: a bit of a snapshot flips", "the snapshots are in etcd's database, which has no checksums"},
				{"disk: log cut off", "etcd takes this for a torn write and continues without entries that it had acknowledged"},
				{"disk: an old copy is put back", "only nodes with raft detect this"},
			},
		},
		{
			name: "etcd-external", flags: []string{"--engine", "etcd", "--etcd-compact"}, external: true, recoveryLimit: 10 * time.Second,
			recoveryReason: "a new leader has to wait until the lease of the old one ends, which takes 2 s, " +
				"and starts again if etcd has just elected its own leader",
			first: []string{"etcd: leader killed", "etcd: leader paused", "etcd: member paused", "etcd: leader cut from the others (prolonged)"},
			prolonged: []string{
				"etcd: leader killed", "etcd: leader paused", "etcd: leader cut off", "etcd: leader cut from the others",
				"etcd: member cut from the others", "etcd: coordd's leader cut from it",
			},
			unsupported: []unsupportedFaults{
				{"disk: *", "the nodes store only their names; the disks of etcd have their own faults"},
			},
		},
	}
}

func findEngine(name string) (engine, error) {
	var names []string
	for _, e := range engines() {
		if e.name == name {
			return e, nil
		}
		names = append(names, e.name)
	}
	return engine{}, fmt.Errorf("must be one of %s", strings.Join(names, ", "))
}

// unsupportedReason returns why the engine cannot have a kind of fault, or "" if it can.
func (e engine) unsupportedReason(kind string) string {
	for _, u := range e.unsupported {
		if ok, _ := matches([]string{u.pattern}, kind); ok {
			return u.reason
		}
	}
	return ""
}
