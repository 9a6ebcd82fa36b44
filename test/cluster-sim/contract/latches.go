package contract

import (
	"context"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

// This file contains the scenarios for the Go client's onces, wait groups and limiters.

func onces(ctx context.Context, s *stage) {
	a, b, name := s.client(ctx), s.client(ctx), s.name("x")
	failing := func(context.Context, client.Token) error { return errCallback }
	failsWith(errCallback, a.Once(name).DoContext(ctx, failing))
	panics(func() {
		check(a.Once(name).DoContext(ctx, func(context.Context, client.Token) error { panic("in DoContext") }))
	})
	done := start(ctx, s, func() (client.Case, error) { return client.Select(ctx, b.Once(name).OnDone()) })
	check(a.Once(name).DoContext(ctx, func(context.Context, client.Token) error {
		failsWith(client.ErrBusy, b.Once(name).TryDoContext(ctx, failing))
		return nil
	}))
	must(done())
	check(b.Once(name).DoContext(ctx, failing))
	check(b.Delete(ctx, client.KindOnce, name))

	// A panic ends only the handle that saw it.
	once, ran := a.Once(name), false
	panics(func() { once.Do(func() { panic("in Do") }) })
	once.Do(func() { panic("the handle ran two functions") })
	b.Once(name).Do(func() { ran = true })
	equal(ran, true)
}

func onceFunctions(ctx context.Context, s *stage) {
	c, runs := s.client(ctx), 0
	count := func() int {
		runs++
		return runs
	}
	for range 2 { // the second round gets the results from the cluster
		client.OnceFunc(c, s.name("func"), func() { count() })()
		value := client.OnceValue(c, s.name("value"), func() [1]struct{ N int } { return [1]struct{ N int }{{count()}} })
		equal(pair(value()[0].N, value()[0].N), pair(2, 2))
		values := client.OnceValues(c, s.name("values"), func() (int, error) { return count(), nil })
		equal(must(values()), 3)
		equal(must(values()), 3)
		withContext := client.OnceValueContext(c, s.name("context"), func(context.Context, client.Token) (int, error) { return count(), nil })
		equal(must(withContext(ctx)), 4)
	}
	for range 2 { // failures are not stored
		panics(client.OnceFunc(c, s.name("panic"), func() { panic(count()) }))
		_, err := client.OnceValues(c, s.name("error"), func() (int, error) { return count(), errCallback })()
		failsWith(errCallback, err)
	}
	equal(runs, 8)
	c.Once(s.name("expiring"), client.WithKeep(time.Minute)).Do(func() {})
	failsWith(client.ErrMismatch,
		catch(client.OnceFunc(c, s.name("expiring"), func() {})),
		catch(func() { client.OnceValue(c, s.name("value"), count)() }),
		catch(func() { client.OnceValues(c, s.name("value"), func() (int, int) { return 0, 0 })() }),
	)
	failsWith(client.ErrInvalid, catch(func() { client.OnceValue(c, s.name("large"), tooLong)() }))
}

func waitGroups(ctx context.Context, s *stage) {
	a, b, name := s.client(ctx), s.client(ctx), s.name("x")
	mine, theirs := a.WaitGroup(name), b.WaitGroup(name)
	var finished atomic.Int32
	mine.Go(func() { finished.Add(1) })
	check(mine.GoContext(ctx, func(context.Context) { finished.Add(1) }))
	theirs.Wait()
	equal(finished.Load(), 2)
	failsWith(client.ErrInvalid, catch(theirs.Done))

	mine.Add(2)
	theirs.Done()
	done := theirs.OnDone()
	chosen := start(ctx, s, func() (client.Case, error) { return client.Select(ctx, done) })
	s.close(ctx, a)
	must(chosen())
	failsWith(client.ErrCutShort, done.Err, theirs.WaitContext(ctx))
	check(b.Delete(ctx, client.KindWaitGroup, name))
	check(theirs.WaitContext(ctx))
}

func limiters(ctx context.Context, s *stage) {
	c, name, hourly := s.client(ctx), s.name("x"), client.Every(time.Hour)
	l, outdated, existing := c.Limiter(name, hourly, 3), c.Limiter(name, 1, 9), c.Limiter(name, 0, -1)
	equal(pair(l.Tokens(), existing.Burst()), pair(3.0, 0))
	failsWith(client.ErrNotFound, existing.Wait(ctx))
	equal(l.ReserveN(3).Delay(), 0)
	equal(pair(l.Allow(), outdated.Allow()), pair(false, false))
	equal(pair(existing.Limit(), existing.Burst()), pair(hourly, 3))
	equal(errorAs[*client.MismatchError](outdated.Wait(ctx)).Limit, 3)
	failsWith(client.ErrBusy, l.AllowContext(ctx, 1))
	failsWith(client.ErrInvalid, l.WaitN(ctx, 4))
	failsWith(context.DeadlineExceeded, l.Wait(ctx))
	equal(l.ReserveN(4).Delay(), client.InfDuration)
	r := outdated.Reserve()
	equal(r.OK() && r.Delay() > time.Minute && l.Tokens() < 0, true)
	r.Cancel()
	check(l.Adjust(ctx, -1))
	check(l.AllowContext(ctx, 1))

	tooLarge := start(ctx, s, func() (client.Case, error) { return client.Select(ctx, l.OnWait(3)) })
	l.SetBurst(2)
	failsWith(client.ErrInvalid, errOf(tooLarge()))
	l.SetLimit(0)
	equal(l.Reserve().OK(), false)
	l.SetLimit(client.Inf)
	check(outdated.WaitN(ctx, 100))
}
