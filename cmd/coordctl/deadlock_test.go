package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// Calls that do not pass on the contexts of their holds are not refused, and so can wait for each other.
func TestDeadlockIsExplained(t *testing.T) {
	cluster := newCluster(t)
	output := func(command string) string {
		t.Helper()
		out, err := coordctl(cluster.Target(), strings.Fields(command)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		return string(out)
	}
	clients := map[string]*client.Client{}
	for _, name := range []string{"billing", "inventory", "behind", "apart"} {
		clients[name] = cluster.Dial(client.WithTTL(time.Hour))
		hold, err := clients[name].Mutex(name).LockContext(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer hold.Unlock(t.Context())
	}
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	for holder, wanted := range map[string]string{"billing": "inventory", "inventory": "billing", "behind": "inventory"} {
		waiting.Go(func() { _, _ = clients[holder].Mutex(wanted).LockContext(ctx) })
	}
	testenv.Eventually(t, func() error {
		if out := output("top --once"); !strings.Contains(out, "CYCLE 1") || !strings.Contains(out, "inventory: 2 waiting") {
			return errors.New(out)
		}
		return nil
	})
	advice := "unlock --force billing --session " + string(clients["billing"].Session().ID)
	for command, want := range map[string]string{
		"explain billing":          "revoke one hold: coordctl ",
		"explain lock billing":     advice,
		"explain inventory":        "part of a deadlock",
		"explain behind":           "blocked by a deadlock",
		"explain apart":            "Wait, or",
		"explain billing -o json":  `"held_by"`,
		"get --graph":              "for lock inventory, held by ",
		"get --graph lock billing": "DEADLOCK",
		"get --graph -o dot":       "DEADLOCK",
		"get --graph -o json":      `"deadlocks"`,
		"top --once":               "[CYCLE] ",
	} {
		if out := output(command); !strings.Contains(out, want) || want != "Wait, or" && strings.Contains(out, "Wait, or") {
			t.Errorf("%s: want %q:\n%s", command, want, out)
		}
	}
	output(advice + " --now")
	if out := output("get --graph"); strings.Contains(out, "DEADLOCK") {
		t.Errorf("after the hold was taken away:\n%s", out)
	}
}
