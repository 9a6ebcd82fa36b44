package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
)

// lockTree locks a path in a hierarchy and runs f. While f runs, no other caller can lock that path,
// its ancestors or its descendants.
//
// All callers lock from the top down, so they cannot deadlock. Nor can they starve: once a caller is waiting
// for site, later requests for names under site queue behind it.
//
// Do not nest calls within the same tree. If another client tries to lock a shared ancestor, that client waits
// for the outer call. The inner call then has to wait for that client, which creates a cycle.
func lockTree(ctx context.Context, c *client.Client, name string, f func(context.Context, client.Token) error) error {
	if !fs.ValidPath(name) || name == "." { // a//b and a/b would be different locks
		return fmt.Errorf("lock %q: use a clean relative path, such as site/docs", name)
	}
	run := func(ctx context.Context) error { return c.RWMutex(name).Do(ctx, f) }
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		below := run
		run = func(ctx context.Context) error { return c.RWMutex(parent).RDo(ctx, below) }
	}
	return run(ctx) // locks from the top down
}

// useDevice waits until one of the devices is free, and runs f with its name.
func useDevice(ctx context.Context, c *client.Client, devices []string, f func(context.Context, string, client.Token) error) error {
	if len(devices) == 0 { // Select would block until ctx is done
		return errors.New("name at least one device")
	}
	var cases []client.Case
	for _, device := range devices {
		cases = append(cases, c.Mutex("devices/"+device, client.WithLockDelay(30*time.Second)).OnLock())
	}
	chosen, err := client.Select(ctx, cases...)
	if err != nil {
		return err
	}
	return chosen.(*client.HoldCase).Hold.Do(ctx, func(ctx context.Context, token client.Token) error {
		return f(ctx, devices[slices.Index(cases, chosen)], token)
	})
}

// runInGroup runs f as one task in a group; mine is the name of that task. It returns the first error
// from any task, or nil once all tasks have succeeded.
//
// If a task fails or is stopped, the other tasks are cancelled immediately. If a process dies, they are
// cancelled when its lease expires. The other processes all receive the same error message.
//
// If a process crashes and restarts before the others notice, it runs its task again with a higher fencing
// token. It skips the task if the task has already succeeded or the group has already failed.
func runInGroup(ctx context.Context, c *client.Client, group string, tasks []string, mine string, f func(context.Context, client.Token) error) error {
	if !slices.Contains(tasks, mine) {
		return fmt.Errorf("%q is not one of the tasks %q", mine, tasks)
	}
	const keep = 7 * 24 * time.Hour // must exceed the group's total run time
	failures := client.NewMap[string, string](c, group, client.WithIdleTimeout(keep))
	fail := func(ctx context.Context, text string) error {
		first, _, err := failures.LoadOrStoreContext(ctx, "first", text)
		return cmp.Or(err, errors.New(first))
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, task := range tasks {
		begun := c.Once(group+"/begun/"+task, client.WithKeep(keep))
		done := c.Once(group+"/done/"+task, client.WithKeep(keep))
		g.Go(func() error {
			if task != mine {
				if _, err := client.Select(ctx, begun.OnDone()); err != nil {
					return err
				}
				return done.DoContext(ctx, func(ctx context.Context, _ client.Token) error {
					return fail(ctx, task+": stopped or died") // runs only if the task has not succeeded
				})
			}
			return done.DoContext(ctx, func(ctx context.Context, token client.Token) error {
				if first, failed, err := failures.LoadContext(ctx, "first"); err != nil || failed {
					return cmp.Or(err, errors.New(first))
				}
				if err := begun.DoContext(ctx, func(context.Context, client.Token) error { return nil }); err != nil {
					return err
				}
				if err := f(ctx, token); err != nil {
					return fail(ctx, task+": "+err.Error())
				}
				return nil
			})
		})
	}
	return g.Wait()
}
