package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"coordd.dev/test/daemons"
)

// BenchmarkIdle compares the CPU time of three idle nodes with that of three idle etcd members, which
// run at the same time. If BASELINE names another coordd binary, it measures that too. Use -benchtime 30s.
func BenchmarkIdle(b *testing.B) {
	binaries := map[string]string{"coordd": daemons.BuildForTest(b, daemons.CoorddPackage)}
	if baseline := os.Getenv("BASELINE"); baseline != "" {
		binaries["baseline"] = baseline
	}
	etcd, err := daemons.NewEtcd(daemons.BuildForTest(b, daemons.EtcdPackage), b.TempDir(), nodes)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := etcd.Stop(); err != nil {
			b.Error(err)
		}
	})
	if err := etcd.Start(b.Context()); err != nil {
		b.Fatal(err)
	}
	pids := make(map[string][]int)
	for _, m := range etcd.Members() {
		pids["etcd"] = append(pids["etcd"], m.PID())
	}
	for name, binary := range binaries {
		c := daemons.NewForTest(b, binary, nodes)
		if err := c.Start(b.Context()); err != nil {
			b.Fatal(err)
		}
		for _, n := range c.Nodes() {
			pids[name] = append(pids[name], n.PID())
		}
	}
	time.Sleep(5 * time.Second) // until the work of starting is done
	before := scheduledTimes(b, pids)
	for b.Loop() {
		time.Sleep(time.Second)
	}
	after := scheduledTimes(b, pids)
	for name := range pids {
		used := float64(after[name] - before[name])
		b.ReportMetric(100*used/float64(b.Elapsed()), name+"-%core")
		if name != "etcd" {
			b.ReportMetric(used/float64(after["etcd"]-before["etcd"]), name+"/etcd")
		}
	}
}

// scheduledTimes returns the CPU time of each group of processes. The clock ticks in /proc/PID/stat are
// too coarse for idle processes.
func scheduledTimes(b *testing.B, groups map[string][]int) map[string]time.Duration {
	sums := make(map[string]time.Duration)
	for name, pids := range groups {
		for _, pid := range pids {
			threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
			for _, thread := range threads {
				var used time.Duration
				line, err := os.ReadFile(thread)
				if err == nil {
					_, err = fmt.Sscan(string(line), &used)
				}
				if err != nil {
					b.Fatal(err)
				}
				sums[name] += used
			}
		}
	}
	return sums
}
