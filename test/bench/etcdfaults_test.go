package main

import (
	"testing"
	"time"
)

func TestEtcdFaultSummary(t *testing.T) {
	began := time.Now()
	var grants []time.Time
	for at := -steadyTime; at < 20*time.Second; at += 10 * time.Millisecond {
		if at < 0 || at >= 3*time.Second {
			grants = append(grants, began.Add(at))
		}
	}
	var got etcdFaultResult
	got.summarize(grants, began, began.Add(20*time.Second))
	if want := (etcdFaultResult{Before: 100, During: 100, Stall: 3 * time.Second, Recovered: 3800 * time.Millisecond}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
