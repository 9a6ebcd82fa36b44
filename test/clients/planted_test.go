package clients_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// The replay notices the bugs that testdata/planted.py adds to the Python client.
func TestPlantedBugs(t *testing.T) {
	pythonSync.need(t)
	vectors, down := readVectors(t), reserveAddress(t)
	for _, tt := range []struct {
		bug, vector, want string
		slow              bool
	}{
		{"float_token", "tokens keep all 64 bits", `token is "9007199254740992"`, false},
		{"new_request_id", "a failed request is repeated", "it does not repeat", false},
		{"no_cluster_header", "the client stays with the first cluster", `the header Coord-Cluster is ""`, false},
		{"slow_clocks", "the deadline counts from the start", `result is "ok", want "lost"`, true},
	} {
		t.Run(tt.bug, func(t *testing.T) {
			if tt.slow {
				needFull(t)
			}
			t.Parallel()
			v := vectors[slices.IndexFunc(vectors, func(v vector) bool { return strings.HasPrefix(v.Name, tt.vector) })]
			planted := language{name: tt.bug, command: python + " test/clients/testdata/planted.py " + tt.bug}
			if err := v.run(t, planted, down); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("the replay of %q returned %v, want an error with %q", v.Name, err, tt.want)
			}
		})
	}
}

// Random faults expose the bugs that testdata/planted.py and planted.mjs add to the clients.
func TestRandomPlantedBugs(t *testing.T) {
	if !*plantBugs {
		t.Skip("it needs -planted")
	}
	bugs := map[string]error{
		"duplicate_send": errDuplicated,
		"short_lease":    errExclusion,
		"hidden_doubt":   errFailedSend,
		"leaked_hold":    errLeakedHold,
		"leaked_socket":  errLeakedSocket,
	}
	for _, l := range []language{
		{pythonSync.name, python + " test/clients/testdata/planted.py", missingPython},
		{typeScript.name, "node test/clients/testdata/planted.mjs", missingNode},
	} {
		t.Run(l.name, func(t *testing.T) {
			l.need(t)
			t.Parallel() // the bugs run one at a time, because each has its own cluster
			for bug, want := range bugs {
				t.Run(bug, func(t *testing.T) {
					err := runRandom(t, []language{{name: l.name, command: l.command + " " + bug}})
					if !errors.Is(err, want) {
						t.Fatalf("the run returned %v, want %q", err, want)
					}
					t.Log("caught:", err)
				})
			}
		})
	}
}
