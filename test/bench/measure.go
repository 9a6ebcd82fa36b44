package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/test/bench/loop"
	"coordd.dev/test/daemons"
)

// A speed has the rate and the latencies of operations.
type speed struct {
	PerSecond float64       `json:"per_second"`
	P50       time.Duration `json:"p50_ns"`
	P99       time.Duration `json:"p99_ns"`
	P999      time.Duration `json:"p999_ns"`
	N         int           `json:"n"`
}

// summarize returns the rate and the percentiles of operations that were completed within elapsed.
func summarize(latencies []time.Duration, elapsed time.Duration) speed {
	return speedOf(loop.Sample{PerSecond: float64(len(latencies)) / elapsed.Seconds(), Latencies: latencies})
}

func speedOf(s loop.Sample) speed {
	all := slices.Sorted(slices.Values(s.Latencies))
	at := func(q float64) time.Duration {
		if len(all) == 0 {
			return 0
		}
		return all[min(int(q*float64(len(all))), len(all)-1)]
	}
	return speed{PerSecond: s.PerSecond, P50: at(0.50), P99: at(0.99), P999: at(0.999), N: len(all)}
}

// cpuOf returns the CPU time of a Linux process, including time spent in system calls. It avoids
// /proc, which has a resolution of only 10 ms.
func cpuOf(pid int) (time.Duration, error) {
	var t unix.Timespec
	clock := ^int32(pid)<<3 | 2 // as clock_getcpuclockid(3) computes it
	if err := unix.ClockGettime(clock, &t); err != nil {
		return 0, fmt.Errorf("read CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// A memory says how much memory a node uses.
type memory struct {
	Heap  int64 `json:"heap_bytes"`  // live objects: HeapAlloc after two garbage collections
	Stack int64 `json:"stack_bytes"` // stacks of goroutines
	RSS   int64 `json:"rss_bytes"`   // resident memory of the process before these collections
}

func (m memory) minus(before memory) memory {
	return memory{m.Heap - before.Heap, m.Stack - before.Stack, m.RSS - before.RSS}
}

// A profiler reads the pprof handlers of a process.
type profiler struct {
	client *http.Client
	origin string // such as http://127.0.0.1:7602
}

func profilerOf(n *daemons.Node) profiler { return profiler{http.DefaultClient, "http://" + n.Admin} }

func (p profiler) fetch(ctx context.Context, profile string) (string, error) {
	return fetch(ctx, p.client, p.origin+"/debug/pprof/"+profile)
}

func memoryOf(ctx context.Context, n *daemons.Node) (memory, error) {
	return profilerOf(n).memory(ctx, n.PID())
}

// memory reads the memory of the process from /proc and from its heap profile.
func (p profiler) memory(ctx context.Context, pid int) (m memory, err error) {
	if m.RSS, err = rssOf(pid); err != nil {
		return m, err
	}
	for range 2 { // the second collection frees what finalizers and pools released in the first
		text, err := p.fetch(ctx, "heap?gc=1&debug=1")
		if err != nil {
			return m, err
		}
		for key, to := range map[string]*int64{"HeapAlloc": &m.Heap, "Stack": &m.Stack} {
			_, rest, ok := strings.Cut(text, "\n# "+key+" = ")
			if !ok {
				return m, fmt.Errorf("read memory: the heap profile has no %s", key)
			}
			if *to, err = strconv.ParseInt(rest[:strings.IndexAny(rest, " \n")], 10, 64); err != nil {
				return m, fmt.Errorf("read memory: %w", err)
			}
		}
	}
	return m, nil
}

func rssOf(pid int) (int64, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, fmt.Errorf("read memory: %w", err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var kilobytes int64
		if _, err := fmt.Sscanf(lines.Text(), "VmRSS: %d kB", &kilobytes); err == nil {
			return kilobytes << 10, nil
		}
	}
	return 0, fmt.Errorf("read memory: /proc/%d/status has no VmRSS", pid)
}

func (p profiler) goroutines(ctx context.Context) (int, error) {
	text, err := p.fetch(ctx, "goroutine?debug=1")
	if err != nil {
		return 0, err
	}
	var total int
	if _, err := fmt.Sscanf(text, "goroutine profile: total %d", &total); err != nil {
		return 0, fmt.Errorf("count goroutines: %w", err)
	}
	return total, nil
}

func fetch(ctx context.Context, client *http.Client, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", fmt.Errorf("get %s: %w", url, err)
	}
	res, err := client.Do(req)
	if err != nil {
		return "", err
	}
	b, err := io.ReadAll(res.Body)
	if err := errors.Join(err, res.Body.Close()); err != nil {
		return "", fmt.Errorf("get %s: %w", url, err)
	}
	if res.StatusCode != http.StatusOK {
		return "", fmt.Errorf("get %s: %s", url, res.Status)
	}
	return string(b), nil
}

func resetPeakMemory(pid int) error {
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
		return fmt.Errorf("reset peak memory: %w", err)
	}
	return nil
}
