package machine_test

import (
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

var update = flag.Bool("update", false, "write the answers and golden files of testdata instead of comparing them")

// TestTraces replays testdata/*.txt. A line that begins with "> " is an entry of the
// log, the lines under it are what the machine answered; # begins a comment. After each
// entry Check must hold, and a twin that is restored from its own snapshot after every
// entry must have answered the same. With -update the answers are written instead of
// compared: read the diff.
//
// An entry is an increment, if any, and commands:
//
//	> +1s COMMAND; COMMAND; ...
//
//	open NAME [ttl=10s] [who=W] [instance=N] [epoch=N] [replaces=NAME [secret=NAME] wanted=1-3,5]
//	attach NAME [epoch=N] [wanted=1-3,5] [secret=NAME] [instance=N]
//	renew NAME...      revoke NAME [now]      sessions      bootstrap CLUSTER FLOOR      upgrade [VERSION]
//	NAME[@EPOCH] [acks=1-3,5] OP, OP, ...      a frame of a session's stream
//	caller NAME [ttl=10s] [who=W]              opens a session without a stream
//	call NAME ID OP      call NAME ID end      call NAME leave      [secret=NAME]
//	read M load|range [KEY]
//	describe KIND X      list [KIND] [prefix=P] [after=KIND:X] [max=100]
//	endplaces NAME...      revokehold NAME SEQ KIND X [now]      removejob C ID      walltime
//
// where an op of a frame is its seq and one of these, and one of a call one of these
//
//	lock X      rlock X      acquire S N[/LIMIT]      lead E [value=V]
//	wait G      do O         result O (of whoever does it)
//	send C[/CAPACITY] VALUE  recv C[/CAPACITY]  recvack C[/CAPACITY] [fresh]      [codec=C] [after=1s]
//	sendall C[/CAPACITY] VALUE... [prio=N] [after=1s]      lock X notify
//	take L[/RATE/BURST] N
//	any|first|all lock X | rlock Y | ...
//	await CALL cond C X      signal C      broadcast C      delete KIND X
//	map M load|store|loadorstore|loadanddelete|delete|swap|cas|cad|clear|range [KEY [OLD] [VALUE]] [codec=C]
//	end CALL [unused]    release CALL N      resize S N      describe KIND X      noop      leave
//	proclaim CALL VALUE      transfer CALL NAME
//	ack CALL    close C[/CAPACITY]
//	add G N     complete CALL VALUE [panic] [keep=1s]
//	releaseslots CALL SLOT...      nack CALL [permanent] [overlimit] [omitreason] [REASON]      redrive C FROM N
//	policy C[/CAPACITY] [codec=C] [attempts=N] [backoff=1s] [max=1s] [dead=C]
//	reserve|adjust L[/RATE/BURST] N      cancel L RESERVATION      set L[/RATE/BURST] [rate=R] [burst=N]
//	key take|extendto|extendby|read|free X... [match=value:V|prefix:P|owner|any] [value=V] [ttl=1s]
//	    [if=nottl,ttl,longer,shorter] [all] [reveal] [queue] [owner=O] [client=C] [who=W]
//	key undo NAME...
//
// the waits with the options try, prio=N, delay=1s, limit=1s, note=W, trace=T, group=G,
// min=1s (a minimum hold), fast (time out at once if the limit is too short), and for their
// lineage site=S and holds=NAME/SEQ@S,NAME/SEQ,... with S where that was; CALL is the
// seq or the id of another. NAME*N stands for N sessions, NAME1 to NAMEN, and ID*N for N
// calls. Key sessions are called k1, k2 and so on. Other lines are no entries:
//
//	> new       starts a new cluster at the latest version, with clock 0 and token floor 0
//	> new at version 5    does the same for a case about legacy behaviour
//	> changes   those of the last entry
//	> counts    how many sessions live, hold and wait
//	> due       when the next thing falls due
//	> hash      the state hash
//	> jobs C    the elements of a channel
//	> queue C   its summary
//	> restore at 1h    continues with a backup in a new cluster, whose clock shows that time
//	> check take X ... [after=1s]    what the leader says about a key op, so long after the last entry
func TestTraces(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no traces: %v", err)
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txt"), func(t *testing.T) {
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			got := replay(t, string(data))
			if *update {
				if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if diff := cmp.Diff(strings.Split(string(data), "\n"), strings.Split(got, "\n")); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// difference describes how two values differ. It tries reflect first, because cmp needs seconds for
// thousands of events.
func difference(a, b any) string {
	if reflect.DeepEqual(a, b) {
		return ""
	}
	return cmp.Diff(a, b, cmpopts.EquateEmpty())
}

// replay runs the entries of a trace and returns it with the answers they had.
func replay(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	tr := newTrace(t)
	for line := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n") {
		input, ok := strings.CutPrefix(line, "> ")
		switch {
		case ok:
			b.WriteString(line + "\n" + tr.run(input))
		case line == "" || strings.HasPrefix(line, "#"):
			b.WriteString(line + "\n")
		}
	}
	return b.String()
}
