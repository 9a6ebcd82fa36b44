package machine_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// mustReach lists the states that random histories must reach. Otherwise they do not test enough.
var mustReach = slices.Concat(
	[]string{
		"attached", "replaced", "old epoch", "two sessions ended in one entry", "later arm",
		"lock-delay", "parked LockAll", "resized, any limit", "restored", "forgotten",
		"forgotten after a lock-delay longer than the grace", "replaced with a lock-delay",
		"refused by a resize", "granted by a resize", "recalled when granted", "joined",
		"granted again", "granted again, a later arm", "result again", "described holders and waiters",
		"code 1", "code 2", "code 3", "code 4", "code 5", "code 6", "code 9", "code 10", "code 11",
		"refusal 1", "refusal 2", "refusal 3", "refusal 4", "refusal 7",
	},
	[]string{ // deadlocks
		"deadlock of 1", "deadlock of 2", "deadlock of 3", "unary deadlock", "deadlock by a wait without a lineage", "deadlock by a resize",
	},
	[]string{ // delegation
		"delegated", "granted while others wait, not delegated", "delegation refused",
		"withdrawn by a wait", "withdrawn by a try", "withdrawn by a signal",
	},
	[]string{ // elections
		"led", "led with a select", "led with a LockAll", "proclaimed", "a leadership in a LockAll refused",
		"transferred", "transferred to one of several candidacies", "transferred within a session",
		"transferred to a revoked session", "transferred to a select", "transferred past others",
		"transferred from unary to stream", "transferred from stream to unary",
		"transfer without a candidate", "transfer past a LockAll",
	},
	[]string{ // requests
		"request joined", "request granted again", "request answered again", "request after its end",
		"end before its request", "end after its request's end", "unary wait cancelled",
		"request forgotten", "forgotten request repeated", "forgotten request refused", "target forgotten",
		"wait of a revoked session", "acquisition in a revoked session", "unfinished tasks",
		"unary proclaimed", "unary left", "unary recalled", "unary lock-delay", "unary ended with a parked call",
		"call refused 0", "call refused 1", "call refused 2", "call refused 5", "call refused 7", "call refused 10",
	},
	[]string{ // changes and what reads
		"change 1", "change 2", "change 3", "change 4", "change 5",
		"ending 1", "ending 2", "ending 3", "ending 4", "ending 5", "ending 6", "ending 7",
		"waited", "waited for a hold without a trace",
		"listed a page", "listed several kinds", "described nothing", "described kind 1", "described kind 2", "described kind 3",
	},
	mustReachLatches,
	mustReachChannels,
	mustReachConds,
)

var seeds = flag.Uint64("seeds", 150, "how many random histories each comparison with the model has at least")

// The machine and the model give the same answers in random histories.
func TestMachineAgainstModel(t *testing.T) { compareWithModel(t, *seeds, mustReach, 0) }

// The same holds for histories that use limiters, slots, groups, retries and timers.
func TestSchedulingAgainstModel(t *testing.T) {
	compareWithModel(t, *seeds, mustReachScheduling, onLimiters, onSemaphores, onRetries, onTimes, onScheduling, onSemaphores, onRetries)
}

// The same holds for histories with the keys of Redis clients.
func TestKeysAgainstModel(t *testing.T) { compareWithModel(t, *seeds/4, mustReachKeys, onKeys) }

// compareWithModel runs histories with each focus in turn, and goes on until all states were reached, since
// some are rare. Under -short it runs a twentieth of them, and at least one with each focus, and
// requires no states.
func compareWithModel(t *testing.T, atLeast uint64, states []string, focuses ...focus) {
	if testing.Short() {
		atLeast, states = max(atLeast/20, uint64(len(focuses))), nil
	}
	seen := map[string]int{}
	missing := func() []string {
		return slices.DeleteFunc(slices.Clone(states), func(state string) bool { return seen[state] > 0 })
	}
	for seed := uint64(0); seed < atLeast || seed < 3000 && len(missing()) > 0; seed++ {
		r := rand.New(rand.NewPCG(seed, 3))
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newHistory(t, r.IntN, seen)
			h.focus = focuses[int(seed)%len(focuses)]
			h.run(150)
		})
		if t.Failed() {
			return
		}
	}
	if states := missing(); len(states) > 0 {
		t.Errorf("no history has reached these states: %q", states)
	}
	t.Log(seen)
}

func FuzzApply(f *testing.F) {
	f.Add([]byte("a history is the choices it makes"))
	for on := range byte(onBatches) {
		choices := make([]byte, 4_000)
		_, _ = rand.NewChaCha8([32]byte{on}).Read(choices) // never fails
		f.Add(append([]byte{1, on + 1}, choices...))
	}
	f.Fuzz(func(t *testing.T, choices []byte) {
		intn := func(n int) int {
			if len(choices) == 0 {
				return 0
			}
			v := int(choices[0])
			choices = choices[1:]
			if n > 256 && len(choices) > 0 {
				v = v<<8 | int(choices[0])
				choices = choices[1:]
			}
			return v % n
		}
		h := newHistory(t, intn, map[string]int{})
		h.focus = focus(intn(int(onBatches) + 1))
		h.run(0)
		h.batches = true
		for range 150 {
			if len(choices) == 0 {
				return
			}
			h.step()
		}
	})
}
