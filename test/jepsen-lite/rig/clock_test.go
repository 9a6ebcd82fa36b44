package rig

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

// clockProgram prints the time of a client and of a leader for each line that it reads.
const clockProgram = `package main

import "fmt"

func main() {
	for c, began := newClock(), readClock(); ; {
		if _, err := fmt.Scanln(new(int)); err != nil {
			return
		}
		fmt.Println(int64(c.now()), int64(readClock().Sub(began)))
	}
}
`

// The edits of client/clock.go and raftstore/proposer.go apply, and a program built from these
// files has a clock that can be set wrong.
func TestClock(t *testing.T) {
	root, err := overlay.Root(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	texts, err := overlay.Apply(root, ClockEdits())
	if err != nil {
		t.Fatal(err)
	}
	const pkg = "test/jepsen-lite/rig/teller"
	edits := []overlay.Edit{{File: pkg + "/main.go", New: clockProgram}}
	clientClock := strings.Replace(texts["client/clock.go"], "package client\n", "package main\n", 1)
	edits = append(edits, overlay.Edit{File: pkg + "/client.go", New: clientClock})
	// The program needs only readClock of proposer.go.
	leaderClock := regexp.MustCompile(`(?m)^func readClock\(\) .*$`).FindString(texts["raftstore/proposer.go"])
	edits = append(edits, overlay.Edit{File: pkg + "/raftstore.go", New: `package main

import (
	"time"

	testclock "coordd.dev/test/jepsen-lite/skew"
)

` + leaderClock + "\n"})
	testClock(t, daemons.BuildForTest(t, "coordd.dev/"+pkg, edits...), filepath.Join(t.TempDir(), "clock"))
}

func testClock(t *testing.T, binary, file string) {
	clock, err := NewClock(file)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary)
	cmd.Env = append(os.Environ(), clock.Env())
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), cmd.Wait() }()
	out := bufio.NewReader(pipe)
	ask := func() (client, leader time.Duration) {
		t.Helper()
		fmt.Fprintln(in, 0)
		if _, err := fmt.Fscanln(out, (*int64)(&client), (*int64)(&leader)); err != nil {
			t.Fatal(err)
		}
		return client, leader
	}

	began, _ := ask()
	if err := clock.Set(1, time.Hour); err != nil {
		t.Fatal(err)
	}
	for client, leader := ask(); client-began < time.Hour; client, leader = ask() {
		if leader-began > time.Minute {
			t.Fatalf("only the wall clock jumped, but the cluster clock advanced by %v", leader)
		}
	}
	if err := clock.Set(1000, 0); err != nil {
		t.Fatal(err)
	}
	since, before := time.Now(), began+time.Hour
	for client, leader := ask(); client < before+10*time.Second || leader < 10*time.Second; client, leader = ask() {
		if time.Since(since) > testenv.Patience {
			t.Fatalf("the clocks run 1000 times as fast, but advanced only by %v (client) and %v (leader)", client, leader)
		}
	}
}
