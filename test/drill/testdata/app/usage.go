package main

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
)

// On SIGWINCH, print the number of goroutines and the size of the live heap. The drill also compiles this file into
// coordd and coordctl.
func init() {
	requests := make(chan os.Signal, 1)
	signal.Notify(requests, syscall.SIGWINCH)
	go func() {
		for range requests {
			runtime.GC()
			runtime.GC() // a sync.Pool keeps its contents for one cycle
			var stats runtime.MemStats
			runtime.ReadMemStats(&stats)
			fmt.Fprintln(os.Stderr, "usage", runtime.NumGoroutine(), stats.HeapAlloc)
		}
	}()
}
