package load

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	selectLock      = "select/lock"
	selectSemaphore = "select/semaphore"
	selectPermits   = 2
)

func selectSeries() []channelSeries {
	return []channelSeries{{name: "select/buffered", capacity: 2}, {name: "select/unbuffered"}}
}

// selectWorkload waits for one of several cases.
//
//	select    Arms; Arm is the case that was chosen; Found; Value that was received, or closedResult; Token of
//	          the hold
//
// For the checkers, each case is an operation with the verb of its Arm. Its ID is that of the select, a slash,
// and its number. A send sends this ID.
func selectWorkload() Workload {
	return Workload{
		Name: "select", Threads: 3,
		About: "Workers select between a send, a receive, a lock, a semaphore and a timer. Exactly one case may take effect, so that no " +
			"element is lost or received twice, and no hold is left.",
		Run: func(ctx context.Context, w *Worker) {
			s := &selectUser{Worker: w}
			for _, series := range selectSeries() {
				s.channels = append(s.channels, newChannelUser(w, series))
			}
			w.repeat(ctx, s.step)
		},
		Final: func(ctx context.Context, w *Worker) error {
			return errors.Join(finishChannels(ctx, w, selectSeries()),
				waitUntilFree(client.KindLock, selectLock)(ctx, w), waitUntilFree(client.KindSemaphore, selectSemaphore)(ctx, w))
		},
		Check: checkSelects,
	}
}

type selectUser struct {
	*Worker
	channels []*channelUser
}

// A selectCase is a case that a select may have.
type selectCase struct {
	history.Arm
	channel *channelUser // for a send or a receive
	make    func(element string) client.Case
}

// step does a select with a random choice of cases.
func (s *selectUser) step(ctx context.Context) {
	for _, c := range s.channels {
		if c.sent >= elementsPerWorker {
			c.closeAndAdvance(ctx)
		}
	}
	ctx, cancel := s.waitContext(ctx)
	defer cancel()
	cases := s.cases()
	s.Rand.Shuffle(len(cases), func(i, j int) { cases[i], cases[j] = cases[j], cases[i] })
	s.choose(ctx, cases[:1+s.Rand.IntN(len(cases))])
}

// cases returns all cases that are possible now.
func (s *selectUser) cases() []selectCase {
	cases := []selectCase{
		{Arm: history.Arm{Object: selectLock, Verb: "lock"}, make: func(string) client.Case { return s.Client.Mutex(selectLock).OnLock() }},
		{Arm: history.Arm{Object: selectSemaphore, Verb: "acquire", N: 1}, make: func(string) client.Case {
			return s.Client.Semaphore(selectSemaphore, selectPermits).OnAcquire(1)
		}},
	}
	for _, c := range s.channels {
		cases = append(cases,
			selectCase{history.Arm{Object: c.object(), Verb: "send"}, c, func(v string) client.Case { return c.ch.OnSend(v) }},
			selectCase{history.Arm{Object: c.object(), Verb: "recv"}, c, func(string) client.Case { return c.ch.OnRecv() }})
	}
	switch s.Rand.IntN(4) {
	case 0:
		cases = append(cases, selectCase{Arm: history.Arm{Verb: "default"}, make: func(string) client.Case { return client.Default() }})
	case 1, 2:
		d := s.randomTime(10 * s.Pace)
		cases = append(cases, selectCase{Arm: history.Arm{Verb: "after", N: int64(d)}, make: func(string) client.Case { return client.After(d) }})
	}
	return cases
}

// choose does a select. It releases the hold if the select got one.
func (s *selectUser) choose(ctx context.Context, cases []selectCase) {
	o := history.Op{Object: "select/all", Verb: "select"}
	for _, c := range cases {
		o.Arms = append(o.Arms, c.Arm)
	}
	call := client.Select
	if s.Rand.IntN(4) == 0 {
		call = client.SelectOrdered
	}
	var hold *client.Hold
	done, err := s.record(o, func(o *history.Op) error {
		clientCases := make([]client.Case, len(cases))
		for i, c := range cases {
			clientCases[i] = c.make(armID(o, i+1))
		}
		chosen, err := call(ctx, clientCases...)
		o.Arm = 1 + slices.Index(clientCases, chosen) // 0 if no case was chosen
		if errors.Is(err, client.ErrClosed) && o.Arm > 0 {
			o.Value = closedResult
			return nil
		}
		switch chosen := chosen.(type) {
		case *client.RecvCase[string]:
			if o.Value = chosen.Value; !chosen.OK {
				o.Value = closedResult
			}
		case *client.HoldCase:
			hold = chosen.Hold
			o.Token = uint64(hold.Token())
		}
		o.Found = err == nil && o.Value != closedResult
		return err
	})
	if err != nil || done.Arm == 0 {
		return
	}
	switch chosen := cases[done.Arm-1]; {
	case hold != nil:
		acquired := &history.Op{ID: history.ID(armID(done, done.Arm)), Object: chosen.Object}
		s.keepAndUnlock(ctx, hold, acquired, s.randomTime(s.Pace))
	case done.Value == closedResult:
		chosen.channel.next()
	case chosen.Verb == "send":
		chosen.channel.sent++
	}
}

// armID returns the ID of a case of a select. number counts from 1.
func armID(o *history.Op, number int) string { return fmt.Sprintf("%s/%d", o.ID, number) }

// checkSelects replaces each select by an operation for each of its cases, and runs the checkers of channels and
// holds on the result. The cases that were not chosen must have had no effect.
func checkSelects(ops []*history.Op) []Verdict {
	v := Verdict{Checker: "one case", Object: "select"}
	received := map[string]bool{} // elements
	for _, o := range ops {
		if o.Outcome == history.OK && o.Found && o.Value != "" {
			received[o.Value] = true
		}
	}
	var split, holds []*history.Op
	for _, o := range ops {
		if o.Verb != "select" {
			split = append(split, o)
			continue
		}
		v.checkOneCase(o, received)
		split = append(split, splitSelect(o, received)...)
	}
	for _, o := range split {
		if unitsOf(o) > 0 || o.Verb == "unlock" {
			holds = append(holds, o)
		}
	}
	limit := func(b *objectHistory, _, _ int64) int64 {
		if b.name == selectSemaphore {
			return selectPermits
		}
		return allUnits
	}
	verdicts := append(checkChannels(selectSeries(), split), checkHolds(holds, limit)...)
	var chosen []string
	for _, verb := range []string{"lock", "acquire", "send", "recv", "after", "default"} {
		chosen = append(chosen, chosenCount(verb))
	}
	return withCoverage("select", ops, append(verdicts, v), append(chosen, "elements received", "channels closed")...)
}

// chosenCount returns the name of the count of selects that chose a case.
func chosenCount(verb string) string { return "chose " + verb }

// checkOneCase checks that a select had no effect besides the case that it reported. If its outcome is
// unknown, it may have had one effect.
func (v *Verdict) checkOneCase(o *history.Op, received map[string]bool) {
	v.Checked++
	sent := 0
	for i := range o.Arms {
		if received[armID(o, i+1)] {
			sent++
		}
	}
	chosen := ""
	if o.Outcome == history.OK && o.Arm > 0 {
		chosen = o.Arms[o.Arm-1].Verb
		v.count(chosenCount(chosen), 1)
	}
	switch {
	case sent > 1:
		v.violationf("%s sent %d elements.", o, sent)
	case sent == 1 && chosen != "" && chosen != "send":
		v.violationf("%s reported that it chose %s, but it also sent an element.", o, chosen)
	}
}

// splitSelect returns an operation for each case of a select, except for timers and defaults.
func splitSelect(o *history.Op, received map[string]bool) (ops []*history.Op) {
	chosen, sent := 0, 0 // numbers of the cases that certainly took effect
	if o.Outcome == history.OK {
		chosen = o.Arm
	}
	for i := range o.Arms {
		if received[armID(o, i+1)] {
			sent = i + 1
		}
	}
	for i, arm := range o.Arms {
		if arm.Verb == "after" || arm.Verb == "default" {
			continue
		}
		c := &history.Op{
			ID: history.ID(armID(o, i+1)), Object: arm.Object, Verb: arm.Verb, N: arm.N,
			Call: o.Call, Return: o.Return, Outcome: history.Failed,
		}
		switch {
		case chosen == i+1:
			c.Outcome, c.Found, c.Value, c.Token = history.OK, o.Found, o.Value, o.Token
		case chosen > 0 && o.Arms[chosen-1].Verb == "default" && (arm.Verb == "send" || arm.Verb == "recv"):
			// The default was chosen, so this case could not proceed, like a try.
			c.Verb, c.Outcome, c.Value = "try"+arm.Verb, history.OK, busyResult
		case o.Outcome == history.Unknown && (sent == 0 || sent == i+1):
			c.Outcome = history.Unknown
		}
		ops = append(ops, c)
	}
	return ops
}
