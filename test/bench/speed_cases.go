package main

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"coordd.dev/test/bench/workload"
)

// The clients and systems of the part "speed".
const (
	viaGo         = "go"
	viaThreads    = "python"
	viaAsyncio    = "asyncio"
	viaTypeScript = "typescript"
	viaCoordctl   = "coordctl"

	coorddSystem    = "coordd"
	etcdSystem      = "etcd"
	jetStreamSystem = "JetStream"
	jetStream5000   = "JetStream 5000" // with largePrefetch
)

const (
	smallSize = 64
	largeSize = 60_000
	maxSize   = 64 << 10
)

// A speedCase is a workload with its client and parameters. Each system that runs it gets a row in the report.
type speedCase struct {
	client, workload string
	callers, size    int
	job              time.Duration
	peers            []string
}

func (c speedCase) String() string {
	title := c.client + " " + c.workload
	if c.needsLargeState() {
		return title
	}
	title += fmt.Sprintf(" callers=%d size=%d", c.callers, c.size)
	if c.job > 0 {
		title += " job=" + c.job.String()
	}
	return title
}

func (c speedCase) is(workloads ...string) bool { return slices.Contains(workloads, c.workload) }
func (c speedCase) needsLargeState() bool       { return c.is("list", "backup", "restart", "restore") }
func (c speedCase) needsBacklog() bool          { return c.is("work", "deliveries", "recv") }
func (c speedCase) onlySends() bool             { return c.is("put", "bulk") }

func (c speedCase) usesQueue() bool {
	return c.needsBacklog() || c.onlySends() || c.is("put+work", "bulk+work", "latency")
}

// A speedGroup stands for all combinations of its clients, workloads and callers.
type speedGroup struct {
	clients, workloads string // separated by spaces
	callers            []int
	size               int
	job                time.Duration
	peers              []string
}

func speedGroups() []speedGroup {
	const (
		scripts   = viaThreads + " " + viaAsyncio + " " + viaTypeScript
		libraries = viaGo + " " + scripts
		features  = "map-get map-put watch lock semaphore limiter once flight flight-kept election"
	)
	one, jetStream, both, etcd := []int{1}, []string{jetStreamSystem}, []string{jetStreamSystem, jetStream5000}, []string{etcdSystem}
	return []speedGroup{
		{libraries, "work", []int{1, 256}, smallSize, 0, both},
		{viaGo, "work", one, smallSize, 200 * time.Microsecond, jetStream},
		{libraries, "put", []int{1, 64}, smallSize, 0, jetStream},
		{libraries + " " + viaCoordctl, "bulk", one, smallSize, 0, jetStream},
		{viaGo, "bulk+work", []int{16}, smallSize, 0, jetStream},
		{viaGo, "put+work", []int{1, 16, 256}, smallSize, 0, jetStream},
		{libraries, "latency", one, smallSize, 0, jetStream},
		{viaGo, "deliveries", one, smallSize, 0, jetStream},
		{viaCoordctl, "recv", one, smallSize, 0, jetStream},
		{viaCoordctl, "work", one, smallSize, 0, nil},

		{libraries, "work", []int{1, 16}, largeSize, 0, jetStream},
		{libraries, "put", []int{16}, largeSize, 0, jetStream},
		{libraries + " " + viaCoordctl, "bulk", one, largeSize, 0, jetStream},
		{viaCoordctl, "recv", one, largeSize, 0, jetStream},

		{viaGo, features + " waitgroup", []int{1, 64}, smallSize, 0, etcd},
		{viaGo, "map-get map-put", []int{8}, largeSize, 0, etcd},
		{scripts, features, []int{1, 16}, smallSize, 0, nil},
		{viaCoordctl, "map-get map-put lock", one, smallSize, 0, etcd},
		{viaCoordctl, "semaphore limiter waitgroup once election", one, smallSize, 0, nil},
		{viaCoordctl, "list backup restart restore", one, smallSize, 0, etcd},
	}
}

// speedConfig has the flags of the part "speed".
type speedConfig struct {
	callers, sizes    []int // replace those of speedGroups, unless they are nil
	job               time.Duration
	objects, stateMiB int
	profiles          string
}

func (c *speedConfig) addFlags(f *flag.FlagSet) {
	numbers := func(to *[]int, low, high int) func(string) error {
		return func(list string) error {
			for text := range strings.SplitSeq(list, ",") {
				n, err := strconv.Atoi(text)
				if err != nil || n < low || n > high {
					return fmt.Errorf("expected numbers from %d to %d, separated by commas", low, high)
				}
				*to = append(*to, n)
			}
			return nil
		}
	}
	f.Func("callers", "in the part speed: use these `numbers` of callers, such as 4,1000", numbers(&c.callers, 1, 16_384))
	f.Func("sizes", "in the part speed: use elements and values of these `sizes` in bytes", numbers(&c.sizes, workload.MinSize, maxSize))
	f.DurationVar(&c.job, "job", 0, "in the part speed: the CPU time of each job of a client library's work")
	f.IntVar(&c.objects, "objects", 50_000, "in the part speed: the number of small objects in the large state")
	f.IntVar(&c.stateMiB, "state", 57, "in the part speed: the MiB of large values in the large state")
	f.StringVar(&c.profiles, "profiles", "", "in the part speed: save CPU profiles of coordd's nodes and Go driver in this `directory`")
}

// cases expands a group, and applies the flags.
func (c *speedConfig) cases(g speedGroup) (cases []speedCase) {
	sizes := c.sizes
	if sizes == nil {
		sizes = []int{g.size}
	}
	for client := range strings.FieldsSeq(g.clients) {
		for name := range strings.FieldsSeq(g.workloads) {
			k, callers := speedCase{client: client, workload: name, job: g.job, peers: g.peers}, g.callers
			if c.callers != nil && client != viaCoordctl && !k.is("bulk", "deliveries") {
				callers = c.callers
			}
			if c.job > 0 && client != viaCoordctl && k.is("work", "put+work", "bulk+work") {
				k.job = c.job
			}
			for _, k.size = range sizes {
				for _, k.callers = range callers {
					cases = append(cases, k)
				}
			}
		}
	}
	return cases
}

// speedCases returns the cases in which -only selects at least one system.
func (b *bench) speedCases() (cases []speedCase) {
	seen := map[string]bool{}
	for _, g := range speedGroups() {
		for _, c := range b.speed.cases(g) {
			if !seen[c.String()] && len(b.systemsOf(c)) > 0 {
				cases = append(cases, c)
			}
			seen[c.String()] = true
		}
	}
	return cases
}

// systemsOf returns the systems that -only selects for a case.
func (b *bench) systemsOf(c speedCase) []string {
	return slices.DeleteFunc(append([]string{coorddSystem}, c.peers...), func(system string) bool {
		return !b.only.MatchString(system + ", " + c.String())
	})
}
