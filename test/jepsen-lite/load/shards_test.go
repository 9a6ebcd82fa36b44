package load

import (
	"slices"
	"testing"
)

func TestCheckShards(t *testing.T) {
	const two = "s settle 1-2 n=3 arm=2 +0=x@1 +1=x@2 +2=y@3; "
	checkHistories(t, "shards/a", checkShards, []historyCase{
		{"hand-over", "a own 1-4 key=0 token=1 sure=3; b own 5-6 key=0 token=2", ""},
		{"two owners", "a own 1-7 key=0 token=1 sure=6; b own 5-6 key=0 token=2", "one owner"},
		{"two shards", "a own 1-7 key=0 token=1 sure=6; b own 5-6 key=1 token=2", ""},
		{"paused owner", "a own 1-9 key=0 token=1 sure=2; b own 5-6 key=0 token=2", ""},
		{"paused before the function", "a own 8-9 key=0 token=1; b own 5-6 key=0 token=2 sure=6", ""},
		{"falling term", "a own 1-2 key=0 token=2; b own 5-7 key=0 token=1 sure=6", "one owner"},
		{"same term", "a own 1-2 key=0 token=1; b own 5-6 key=0 token=1", "one owner"},
		{"no owner", "s settle 1-2 n=2 arm=1 +0=x@1", "even shares"},
		{"no time to settle", "s settle 1-2 fail n=2 arm=1 +0=x@1", ""},
		{"idle worker", "s settle 1-2 n=2 arm=2 +0=x@1 +1=x@2", "even shares"},
		{"standby", "s settle 1-2 n=2 arm=3 +0=x@1 +1=y@2", ""},
		{"uneven", "s settle 1-2 n=4 arm=2 +0=x@1 +1=x@2 +2=x@3 +3=y@4", "even shares"},
		{"function that never ends", "s settle 1-2 n=1 arm=1 +0=x@1 +0=x@2", "even shares"},
		{"worker that never leaves", "s settle 1-2 n=1 arm=1 old=x +0=x@1", "even shares"},
		{"worker that gives up", "q quit 1-2 fail value=x", "even shares"},
		{"join", two + "a own 3- key=1 value=z token=4; t settle 3-5 n=3 arm=3 value=z +0=x@1 +1=z@4 +2=y@3", ""},
		{"join that moves another shard", two + "a own 3- key=1 value=y token=4; b own 3- key=2 value=z token=5;" +
			"t settle 3-5 n=3 arm=3 value=z +0=x@1 +1=y@4 +2=z@5", "few moves"},
		{"leave", two + "a own 3- key=2 value=x token=4; t settle 3-5 n=3 arm=1 old=y +0=x@1 +1=x@2 +2=x@4", ""},
		{"two moves of a shard", two + "a own 3-4 key=2 value=x token=4; t settle 3-5 n=3 arm=1 old=y +0=x@1 +1=x@2 +2=x@5", "few moves"},
		{"move at rest", two + "a own 3- key=2 value=y token=4; t settle 4-5 n=3 arm=2 +0=x@1 +1=x@2 +2=y@4", "few moves"},
		{"move after a loss", two + "a own 3- key=2 value=y token=4; t settle 4-5 false n=3 arm=2 +0=x@1 +1=x@2 +2=y@4", ""},
	})
}

func TestCheckFlight(t *testing.T) {
	const (
		first  = "a share 1-6 key=x value=r sure=6; r run 2-5 key=x token=1 sure=4 +y=@0; "
		second = "s run 7-8 key=y token=2; b share 1-9 key=y value=s"
	)
	checkHistories(t, flightObject, checkFlight, []historyCase{
		{"shared", first + "b share 1-9 key=y value=r sure=9", ""},
		{"not shared", first + second + " sure=9", "shared results"},
		{"waiter that lost its session", first + second, ""},
		{"late goroutine", first + second + " sure=9; c share 1-6 key=y value=r sure=6", ""},
		{"error in place of the value", first + "b share 1-9 key=y value=r false", "shared results"},
		{"result before the end", first + "b share 1-3 key=y value=r", "shared results"},
		{"result of no run", first + "b share 1-9 key=z value=q", "shared results"},
		{"two runs", first + "s run 3-8 key=z token=2", "one run at a time"},
		{"own result dropped", "r run 2-5 key=y token=1; " + second + " sure=9", "shared results"},
		{"lost after the function", "r run 2-5 key=x token=1 +y=@0; " + second + " sure=9", ""},
		{"killed runner", "r run 2- key=x token=1; " + second + " sure=9", ""},
		{"result of a lost run", "a share 1-6 key=x value=r; r run 2-5 fail found key=x token=1", "lost runs"},
		{"error in place of a new run", "a share 1-6 fail key=x", "lost runs"},
	})
}

func TestUnjudgedCases(t *testing.T) {
	ops := parseHistory(t, flightObject, "r run 2-5 key=x token=1 +y=@0; b share 1-9 key=y value=r sure=9")
	var got []string
	for _, v := range checkFlight(ops) {
		got = append(got, v.Unjudged...)
	}
	if want := []string{countSuccessions, CountTakeOvers, CountSharedErrors, CountLateResults}; !slices.Equal(got, want) {
		t.Errorf("the checkers had nothing to judge about %q, want %q", got, want)
	}
}
