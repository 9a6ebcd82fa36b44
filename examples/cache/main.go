// Cache keeps rows from a slow database in each process's memory, and invalidates them when any
// process updates them.
//
//	go run ./examples/cache
//
// After updating the database, the writer publishes the row's new version in a shared map. Every
// process watches the map and evicts outdated rows. If a process loses its session or misses changes,
// it clears its cache. It then reads directly from the database until the watch is restored. If many
// processes need the same row at once, only one of them queries the database.
//
// Between the database write and the map update, other processes can return a stale row. If that is
// unacceptable, use a read lock instead of a cache. If the writer crashes between the two steps, the
// stale row remains until the next update. To limit the staleness, give cached rows a TTL.
//
// The code to copy is in cache.go and fill.go.
package main

import (
	"context"
	"os"
	"strconv"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

func main() { os.Exit(demo.Run(play())) }

func play() demo.Program {
	return demo.Program{
		Name:     "cache",
		Scenario: scenario,
		Roles:    map[string]demo.Role{"reader": readerRole},
		Cleanup: []client.Ref{
			{Kind: client.KindMap, Name: "database"},
			{Kind: client.KindMap, Name: "versions"},
		},
	}
}

// A database stands for a real, slow one.
type database struct {
	rows *client.Map[string, row]
	say  func(format string, args ...any)
}

func newDatabase(c *client.Client, p demo.Env) database {
	return database{client.NewMap[string, row](c, p.Object("database")), p.Say}
}

func (d database) read(ctx context.Context, key string) (row, error) {
	d.say("database: reads %s, slowly", key)
	if err := demo.Work(ctx, time.Second); err != nil {
		return row{}, err
	}
	r, _, err := d.rows.LoadContext(ctx, key)
	return r, err
}

// readerRole reads the price of the lamp again and again, like a popular page, and prints each new
// price.
func readerRole(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name))
	if err != nil {
		return err
	}
	defer c.Close()
	s := newCache(c, p, newDatabase(c, p).read)
	stop := s.start(ctx)
	defer stop()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for last, looks := "", 0; ; looks++ {
		r, err := s.get(ctx, "lamp")
		if err != nil {
			return err
		}
		if r.Value != last {
			p.Say("the lamp costs %s (after %d looks at the one before)", r.Value, looks)
			last, looks = r.Value, 0
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// scenario starts three readers and changes the price twice.
func scenario(ctx context.Context, s *demo.Runner) error {
	c, err := s.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	rows, versions := newDatabase(c, s.Env).rows, newVersions(c, s.Env)
	if err := rows.StoreContext(ctx, "lamp", row{"10", 1}); err != nil {
		return err
	}
	var readers []*demo.Process
	for _, name := range []string{"reader-a", "reader-b", "reader-c"} {
		p, err := s.Start(ctx, "reader", name)
		if err != nil {
			return err
		}
		readers = append(readers, p)
	}
	for version := int64(1); version <= 3; version++ {
		price := strconv.FormatInt(10*version, 10)
		if version > 1 {
			s.Say("the lamp's price is changed to %s", price)
			if err := rows.StoreContext(ctx, "lamp", row{price, version}); err != nil {
				return err
			}
			if err := versions.changed(ctx, "lamp", version); err != nil {
				return err
			}
		}
		for _, p := range readers {
			if _, err := p.Await(ctx, "the lamp costs "+price); err != nil {
				return err
			}
		}
	}
	return nil
}
