package top

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestTabsAndBack(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.types("Backtab")
	u.sees("[7 Activity]")
	u.types("Tab j Enter")
	u.sent("GetObject", `kind: KIND_LIMITER name: "api" waiter_limit: 100 group_shards: true`)
	u.types("j Enter")
	u.sent("SearchSessions", `session_id: 11`)
	u.types("Esc Esc Esc")
	u.sees("[1 Objects]", "> limiter api")
	if u.types("? q"); u.press("q") != requestQuit {
		t.Error("q does not quit after it has closed the help")
	}
}

func TestSearch(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.types("/ q r 日 Left 本 Backspace")
	u.sent("SearchObjects", `contains: "qr日" limit: 100 group_shards: true`)
	u.types("Enter")
	u.sees(`4 objects with "qr日"`, "Esc back")
	u.types("Esc")
	u.sent("SearchObjects", `limit: 100 group_shards: true`)
}

func TestPaging(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.changes("SearchObjects", "total: 4", "total: 100000")
	u.waits(DefaultInterval)
	u.types("PgDn j")
	u.sees("100,000 objects (101 to 104 shown)", "> lock")
	u.types("k")
	u.sees("(1 to 4 shown)", "> channel")
	u.types("End Right")
	u.sent("SearchObjects", `offset: 99900 limit: 100 group_shards: true`)
	u.changes("SearchObjects", "total: 100000", "total: 250")
	u.waits(DefaultInterval)
	u.sent("SearchObjects", `offset: 200 limit: 100 group_shards: true`)

	u.changes("GetObject", "waiting: 2", "waiting: 10000")
	u.types("Home Enter ]")
	u.sees("Queue (101 to 102 shown)", "102 [shared] eve")
}

func TestSelectionFollowsItsRow(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.types("j")
	u.changes("SearchObjects", "contended: 2", `objects {summary {kind: KIND_LOCK name: "new"}}`)
	u.waits(DefaultInterval)
	u.sees("lock new", "> limiter api")
}

func TestPause(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.types("p")
	u.changes("SearchObjects", "api", "mail")
	u.waits(time.Minute)
	u.sees("PAUSED at 12:00:00", "limiter api")
	u.types("p")
	u.sees("!PAUSED", "limiter mail")
}

func TestKeysAnswerDuringSlowRead(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.now = u.now.Add(DefaultInterval)
	slow, _ := u.startRead()
	u.types("j")
	u.waits(3 * time.Second)
	u.sees("STALE DATA, read 5s ago: waiting for a node to respond", "> limiter api")
	u.types("5")
	s, err := read(t.Context(), u.cluster, slow)
	u.finishRead(slow, s, err)
	u.sees("[5 Sessions]", "Reading...", "!api")
	u.waits(0)
	u.sees("2 sessions", "!STALE DATA")
}

func TestChoiceOfNode(t *testing.T) {
	second := newNode("")
	second.answers["Status"] = `node_name: "n2" leader_id: "i2" ready: true`
	u := newUser(t, Config{}, newNode(""), second)
	u.changes("Status", `leader_id: "i2"`, "")
	u.waits(DefaultInterval)
	u.sees("Node n2", "!NO LEADER")

	second.answers["Status"] = `node_name: "n2" applied_index: 899`
	u.waits(DefaultInterval)
	u.sees("NO LEADER", "Node n1, no leader")

	for _, n := range u.cluster.nodes {
		n.failures["Status"] = status.Error(codes.Unavailable, "")
	}
	u.waits(time.Minute)
	u.sees("STALE DATA, read 1m ago: no node answers", "limiter api")
}

func TestOnlyYesConfirms(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.types("y x Enter x 1 Y")
	u.sees("Release lock deploy/")
	u.types("n y r Esc y End d q y")
	u.sent("RevokeHold", "")
	u.sent("RevokeSession", "")
	if u.cluster.redrives != nil {
		t.Error(u.cluster.redrives)
	}
}

func TestActionsApplyToTheQuestion(t *testing.T) {
	moveOn := func(u *user) {
		u.changes("SearchObjects", "session_id: 10 seq: 3", "session_id: 12 seq: 9", "dead_letters: 2", "dead_letters: 50")
		u.waits(DefaultInterval)
	}
	u := newUser(t, Config{}, newNode(""))
	u.types("x")
	moveOn(u)
	u.types("y")
	u.sent("RevokeHold", `kind: KIND_LOCK name: "deploy/production/eu-west/database" session_id: 10 seq: 3`)
	u.sees("ends within 15s", "2 other objects", "Its whole session is revoked")

	u = newUser(t, Config{}, newNode(""))
	u.types("r !")
	moveOn(u)
	u.sees("Revoke session 000000000000000a BY FORCE?", "2 holds and 1 waiting call", "holds lock deploy/", "fencing tokens")
	u.types("y")
	u.sent("RevokeSession", `session_id: 10 now: true`)

	u = newUser(t, Config{}, newNode(""))
	u.types("End d")
	moveOn(u)
	if u.types("y"); !slices.Equal(u.cluster.redrives, []string{"2 from jobs.dead to jobs"}) {
		t.Error(u.cluster.redrives)
	}
}

func TestReleaseSaysWhatHappensToEachKindOfHolder(t *testing.T) {
	for holder, want := range map[string]string{
		"":                      "fails to comply within 15s",
		"redis: true":           "The Redis client is not notified",
		"delayed {seconds: 60}": "Nothing changes unless you force",
	} {
		u := newUser(t, Config{}, newNode(""))
		u.changes("GetObject", "seq: 3", "seq: 3 "+holder)
		u.types("Enter x")
		u.sees(want)
	}
}

func TestRevocationWaitsUntilItCanSayWhatItEnds(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	if u.press("r"); u.press("y") != requestNothing {
		t.Fatal("y confirmed a question that was not complete")
	}
	u.node.answers["SearchSessions"] = ""
	u.waits(0)
	u.sees("That session has already ended.", "!y yes")
}

func TestActionsNeedOneSubject(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.types("j j x") // a semaphore with two holders
	u.sees("Select a holder first")
	u.types("r")
	u.sees("Select a session")
	u.types("d")
	u.sees("Select a channel")
	u.types("Home Enter j x") // a waiter
	u.sees("Select a holder first")

	u.types("k x")
	u.press("y")
	if u.types("x"); u.question != nil {
		t.Error("a second action can begin before the first has ended")
	}
}

func TestFailedAndUnknownOutcomesStayUntilDismissed(t *testing.T) {
	u := newUser(t, Config{}, newNode(""))
	u.node.failures["RevokeHold"] = fmt.Errorf("no answer: %w", ErrUnknown)
	u.types("x y j 2 1")
	u.sees("UNKNOWN OUTCOME", "it may or may not have taken effect", "!FAILED")
	u.node.failures["RevokeHold"] = errors.New("the hold has ended")
	u.types("x y j")
	u.sees("FAILED to release lock deploy/production/eu-west/database: the hold has ended", "!UNKNOWN")
	u.types("Esc")
	u.sees("!FAILED")
}
