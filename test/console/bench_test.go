//go:build chromium

package console

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/chromedp/chromedp"
	"golang.org/x/sys/unix"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

var (
	rounds = flag.Int("rounds", 3, "the `number` of times that the benchmark loads and watches each page")
	window = flag.Duration("window", 12*time.Second, "the `time` for which it watches a page; it should cover several updates")
)

// settleTime keeps the loading and the closing of a page out of the next window.
const settleTime = time.Second

// A cost has the measurements of a page, one for each round.
type cost struct {
	view
	load []float64 // milliseconds
	cpu  []float64 // percent of a core
}

// BenchmarkConsole measures how long each page takes to load, and how much processor time its node needs
// while the page is open. It prints a table, and is meant for -benchtime 1x.
func BenchmarkConsole(t *testing.B) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells the processor time of another process")
	}
	if *rounds < 1 || *window <= 0 {
		t.Fatal("-rounds and -window must be more than 0")
	}
	c := startCluster(t)
	holder := c.crowd()
	// The state changes every second, as in a cluster that is in use. So the node cannot repeat an old answer.
	c.repeat(func() error {
		h, err := holder.Mutex("heartbeat").LockContext(c.ctx)
		if err != nil {
			return err
		}
		pause(c.ctx, time.Second)
		return h.Unlock(c.ctx)
	})
	node := c.follower()
	b := openTab(t, node)
	pages := []*cost{
		{view: view{"objects", "/console/", hotLock}},
		{view: view{"objects, last page", fmt.Sprintf("/console/?page=%d", manyLocks/rowsPerPage), "orders/09999"}},
		{view: view{"objects, search", "/console/?q=9999", "orders/009999"}},
		{view: view{"lock", objectPath("lock", hotLock), "first"}},
		{view: view{"lock, last page", fmt.Sprintf("%s&page=%d", objectPath("lock", hotLock), lastPage), "9,951"}},
		{view: view{"graph", "/console/graph", hotLock}},
		{view: view{"limiters", "/console/limiters", "No limiter"}},
		{view: view{"queues", "/console/queues", "No channel"}},
		{view: view{"sessions", "/console/sessions", "worker-10"}},
		{view: view{"session", "/console/session?id=" + string(holder.Session().ID), "orders/000010"}},
		{view: view{"members", "/console/members", "healthy"}},
		{view: view{"activity", "/console/activity", "Commits"}},
	}
	unused, closed := &cost{view: view{name: "none opened yet"}}, &cost{view: view{name: "all closed again"}}
	for range *rounds {
		unused.cpu = append(unused.cpu, c.measureCPU(node))
	}
	for range *rounds {
		for _, p := range pages {
			p.load = append(p.load, b.measureLoad(p.view))
			p.cpu = append(p.cpu, c.measureCPU(node))
			b.want(`body[data-live="on"]`)
		}
		run(b, chromedp.Navigate("about:blank"))
		closed.cpu = append(closed.cpu, c.measureCPU(node))
	}
	testenv.Must(t, printCosts(unused, closed, pages))
	t.ReportMetric(0, "ns/op")
}

// measureLoad opens a page, and returns the milliseconds from the start of the navigation until the page is
// loaded and has been painted, on the clock of the browser. The page then has its event stream.
func (b *tab) measureLoad(v view) float64 {
	b.t.Helper()
	b.watch(v.path)
	b.want("#live", v.says)
	return eval[float64](b, `() => new Promise(resolve => new PerformanceObserver(list => {
		for (const paint of list.getEntriesByName("first-contentful-paint")) {
			resolve(Math.max(paint.startTime, performance.getEntriesByType("navigation")[0].loadEventEnd));
		}
	}).observe({type: "paint", buffered: true}))`)
}

// measureCPU returns the percentage of a core that a node uses during the next window.
func (c *cluster) measureCPU(node *daemons.Node) float64 {
	c.t.Helper()
	// This is the result of clock_getcpuclockid(3). The clock counts nanoseconds, and /proc only hundredths of a second.
	clock := int32(^node.PID()<<3 | 2)
	var before, after unix.Timespec
	pause(c.ctx, settleTime)
	began := time.Now()
	testenv.Must(c.t, unix.ClockGettime(clock, &before))
	pause(c.ctx, *window)
	testenv.Must(c.t, unix.ClockGettime(clock, &after))
	return 100 * float64(after.Nano()-before.Nano()) / float64(time.Since(began))
}

func printCosts(unused, closed *cost, pages []*cost) error {
	fmt.Printf("\nA follower of three nodes with %d held locks, %d waiters on one of them, and a Lock and Unlock each second.\n", manyLocks, manyWaiters)
	fmt.Printf("%d processors for the nodes, the clients and the browser. Rounds: %d, with %v for each page.\n", runtime.NumCPU(), *rounds, *window)
	fmt.Print("CPU is in percent of a core. A single high round usually contains a garbage collection or a snapshot.\n\n")
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "open page\tload, median\tload, slowest\tCPU, median\tmore than closed\tCPU in each round")
	for _, c := range []*cost{unused, closed} {
		fmt.Fprintf(w, "%s\t\t\t%.2f\t\t%.2f\n", c.name, median(c.cpu), c.cpu)
	}
	for _, c := range pages {
		fmt.Fprintf(w, "%s\t%.0f ms\t%.0f ms\t%.2f\t%+.2f\t%.2f\n",
			c.name, median(c.load), slices.Max(c.load), median(c.cpu), median(c.cpu)-median(closed.cpu), c.cpu)
	}
	return w.Flush()
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}
