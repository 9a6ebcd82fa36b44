package top

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"unicode"

	"github.com/clipperhouse/displaywidth"
	"github.com/google/go-cmp/cmp"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/server/apierror"
)

var update = flag.Bool("update", false, "write the screens in testdata again")

// tour has the keys that lead to each view and each question.
var tour = []string{"1", "Enter", "2", "2 End", "3", "4", "5", "5 Enter", "6", "7", "?", "r", "x", "x !", "End d", "/ d e"}

func TestScreens(t *testing.T) {
	for file, c := range map[string]struct {
		width, height int
		ascii         bool
	}{"testdata/80x24.txt": {80, 24, false}, "testdata/40x16-ascii.txt": {40, 16, true}} {
		var got strings.Builder
		for _, keys := range tour {
			u := newUser(t, Config{ASCII: c.ascii}, newNode(""))
			u.width, u.height = c.width, c.height
			u.types(keys)
			fmt.Fprintf(&got, "-- keys: %s --\n%s", keys, u.screen())
		}
		if *update {
			if err := os.WriteFile(file, []byte(got.String()), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(want), got.String()); diff != "" {
			t.Errorf("%s (go test -update rewrites it):\n%s", file, diff)
		}
	}
}

// hostile has sequences that clear the screen, set the title and reverse the text, and characters of
// every width.
const hostile = "\x1b[2J\x1b]0;title\a\r\n\t\u009b31m\u202e\u200d\x7f日本語e\u0301❤\ufe0f👍🏽"

func checkText(t *testing.T, text string, ascii bool) {
	t.Helper()
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) || ascii && r > unicode.MaxASCII }) {
		t.Fatalf("the terminal gets %q", text)
	}
}

func TestHostileNamesStayTextInEverySize(t *testing.T) {
	for _, ascii := range []bool{false, true} {
		for _, keys := range tour {
			u := newUser(t, Config{ASCII: ascii, Prefix: hostile}, newNode(hostile))
			u.types(keys)
			for _, size := range [][2]int{{200, 50}, {80, 24}, {33, 10}, {11, 5}, {3, 2}, {1, 1}, {0, 0}} {
				u.width, u.height = size[0], size[1]
				frame := u.frame()
				if len(frame) != u.height {
					t.Fatalf("keys %s: %d lines in %v", keys, len(frame), size)
				}
				for _, l := range frame {
					if checkText(t, l.text, ascii); displaywidth.String(l.text) > u.width {
						t.Fatalf("keys %s: %q does not fit %v", keys, l.text, size)
					}
				}
			}
		}
		report, err := Report(t.Context(), Config{ASCII: ascii, Cluster: &fakeCluster{nodes: []*fakeNode{newNode(hostile)}}})
		if err != nil {
			t.Fatal(err)
		}
		checkText(t, strings.ReplaceAll(report, "\n", ""), ascii)
	}
}

func TestWideCharactersKeepColumns(t *testing.T) {
	for width := 14; width < 40; width++ {
		lines := layout{width: width}.table([]column{{title: "A", name: true}, {title: "B"}, {title: "N", number: true}}, [][]string{
			{"日本語の長い名前です", "abc", "1"}, {"\u0301e\u0301", "日本語の長い名前です", "22"}, {"❤\ufe0f👍🏽", "", "3"},
		})
		for _, l := range lines {
			if got := displaywidth.String(l); got != displaywidth.String(lines[0]) || got > width {
				t.Fatalf("width %d:\n%s", width, strings.Join(lines, "\n"))
			}
		}
	}
}

func TestForbiddenViewsSaySo(t *testing.T) {
	node := newNode("")
	for _, method := range []string{"SearchSessions", "GetActivity"} {
		node.failures[method] = apierror.New(coordv1.Reason_REASON_FORBIDDEN, method, "ann may not read this", "", nil)
	}
	config := Config{Kind: coordv1.Kind_KIND_LOCK, Prefix: "deploy/"}
	u := newUser(t, config, node)
	u.sent("SearchObjects", `kind: KIND_LOCK prefix: "deploy/" limit: 100 group_shards: true`)
	u.types("2")
	u.sent("GetContention", `kind: KIND_LOCK prefix: "deploy/"`)
	u.types("5")
	u.sees("Forbidden: ann may not read this", "!STALE DATA")
	u.types("1 Enter Enter")
	u.sees("Session 000000000000000a", "Forbidden", "holds lock deploy/")

	config.Cluster = u.cluster
	report, err := Report(t.Context(), config)
	if err != nil || strings.Count(report, "Forbidden") != 2 || !strings.Contains(report, "MEMBERS") || strings.Contains(report, "LIMITERS") {
		t.Errorf("%v\n%s", err, report)
	}
}

// coordctl get prints display.Contents, and coordctl describe display.State.
func TestSameWordsAsGetAndDescribe(t *testing.T) {
	node := newNode("")
	node.answers["SearchObjects"] = `total: 1 objects {summary {kind: KIND_MAP name: "config" held: 2 stored: true}}`
	node.answers["GetObject"] = `explanation {description {kind: KIND_MAP held: 2 bytes: 4 stored: true}}`
	u := newUser(t, Config{}, node)
	u.sees(display.Contents(&coordv1.ObjectSummary{Kind: coordv1.Kind_KIND_MAP, Held: 2}))
	u.types("Enter")
	u.sees("Map config: " + display.State(&coordv1.Description{Kind: coordv1.Kind_KIND_MAP, Held: 2, Bytes: 4, Stored: true}))
}

func TestObjectShowsDeadLetters(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.node.answers["GetObject"] = `dead_letters: 30 first_dead_letters {attempts: 5 reason: "exit 1"}
		explanation {description {kind: KIND_CHAN stored: true limit: 100 held: 7 retry_policy {dead_letter: "failed"}}}`
	u.types("4 End Enter")
	u.sees("Channel jobs: open, 7 of 100 elements, no waiters", "30 dead letters in failed (1 to 1 shown)", "5 exit 1")
	u.types("d")
	u.sees("Send 30 dead letters back to channel jobs?")
}

func TestQueuesShowTheirProblems(t *testing.T) {
	for queue, want := range map[string][]string{
		`queue {ready: 3 oldest_age {seconds: 90}}`: {"1m30s - no workers", "no worker is running a job", "Start a worker.", "The oldest job is 1m30s old."},
		`queue {ready: 3 running: 1}`:               {"workers busy", "All workers are busy", "Add workers"},
		`queue {dead_letters: 2}`:                   {"dead letters", "has 2 dead letters", "coordctl explain channel jobs"},
		`queue {ready: 3 failed: 3 waiting_receivers: 1 backing_off: 1 last_failure {reason: "Traceback\n\tmain.py\x1b[2J" ago {seconds: 4} who {name: "mailer"}}}`: {
			"failing", "Attempts are failing", "failure was 4s ago", "mailer", "| Traceback | main.py\ufffd[2J",
		},
		``: {"unknown", "Channel jobs", "!coordctl explain"}, // from 0.5.0
	} {
		node := newNode("")
		node.answers["SearchObjects"] = `total: 1 objects {summary {kind: KIND_CHAN name: "jobs" limit: 9 held: 3 stored: true} ` + queue + `}`
		node.answers["GetObject"] = `explanation {description {kind: KIND_CHAN limit: 9 held: 3 stored: true} ` + queue + `}`
		u := newUser(t, Config{}, node)
		u.types("4")
		u.sees(want[0])
		u.types("Enter")
		u.sees(want[1:]...)
	}
}

func TestFirstViewShowsDeadlocks(t *testing.T) {
	node := newNode("")
	node.answers["SearchObjects"] = `total: 1 contended: 1 objects {summary {kind: KIND_LOCK name: "a" waiting: 2}}`
	newUser(t, Config{}, node).sees("DEADLOCK: 1 cycle found; to see which hold to release, press 2 (Waits)", "[CYCLE]")
	node.answers["GetContention"] = `contended: 1`
	newUser(t, Config{}, node).sees("!DEADLOCK", "!CYCLE")
}

func TestShards(t *testing.T) {
	n := newNode("")
	n.answers["SearchObjects"] = `total: 1 objects {summary {kind: KIND_SEMAPHORE name: "mail" limit: 3} shards {unowned: 2 workers: 1}}`
	n.answers["GetObject"] = `
		explanation {description {name: "mail" limit: 3 held: 1 holders {session_id: 10 group: "coordd:shards" note: "ann:80" count: 1}}}
		shards {elections {name: "mail/1" holder {session_id: 10 note: "one of 3 shards" value: "ann:80"}}}`
	n.answers["GetContention"] = `worker_waits: 2`
	u := newUser(t, Config{}, n)
	u.sees("shards mail", "3 shards, 2 without an owner")
	u.types("Enter")
	u.sent("GetObject", `kind: KIND_SEMAPHORE name: "mail" waiter_limit: 100 group_shards: true`)
	u.sees("Nobody owns shards 0, 2.", "ann:80 worker")
	u.types("2")
	u.sees("Not shown: 2 workers")
}

func TestMembersShowClusterWarnings(t *testing.T) {
	n := newNode("")
	n.answers["GetUsage"] = `warnings: "the cluster uses 90% of its sessions"`
	n.answers["SurveyMembers"] = `members {answers: true member {name: "n1"} details {
		scheduled_backups {error: "disk full"} certificates {port: "peer" expires_in {seconds: 60} renewal_overdue: true}}}`
	u := newUser(t, Config{}, n)
	u.types("6")
	u.sees("scheduled backups on n1 are failing: disk full", "n1: the peer port certificate or its CA expires in 1m", "90% of its sessions")
}
