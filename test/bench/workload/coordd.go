package workload

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
)

// Capacity is that of every queue. It is the maximum, so that no sender waits.
const Capacity = 1 << 20

// Coordd returns a client for coordd. Workers use the second connection.
func Coordd(c, workers *client.Client) Client {
	return Client{
		Queue: func(r Request) Queue {
			return channel{r, c, client.NewChan[string](c, r.Name, Capacity), client.NewChan[string](workers, r.Name, Capacity)}
		},
		Operation: func(ctx context.Context, g *errgroup.Group, r Request) (Operation, error) {
			return coorddOperation(ctx, g, c, r)
		},
	}
}

type channel struct {
	Request
	client  *client.Client
	in, out *client.Chan[string]
}

func (c channel) Put(ctx context.Context, element string) error {
	return c.in.SendContext(ctx, element)
}
func (c channel) Close(ctx context.Context) error { return c.in.CloseContext(ctx) }

func (c channel) PutAll(ctx context.Context, elements []string) error {
	_, err := c.in.SendAll(ctx, slices.Values(elements))
	return err
}

func (c channel) Work(ctx context.Context, job func(string)) error {
	return c.out.Work(ctx, c.Callers, func(_ context.Context, d *client.Delivery[string]) error {
		job(d.Value)
		return nil
	})
}

func (c channel) Deliveries(ctx context.Context, job func(string)) error {
	for d, err := range c.out.Deliveries(ctx) {
		if err != nil {
			return err
		}
		job(d.Value)
		if err := d.Ack(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c channel) Delete(ctx context.Context) (int, error) {
	n, err := c.in.LenContext(ctx)
	if err != nil {
		return 0, err
	}
	return n, c.client.Delete(ctx, client.KindChan, c.Name)
}

func coorddOperation(ctx context.Context, g *errgroup.Group, c *client.Client, r Request) (Operation, error) {
	value, m := Element(0, r.Size), client.NewMap[string, string](c, r.Name)
	own := func(caller int) string { return r.Name + "/" + strconv.Itoa(caller) }
	put := func(ctx context.Context, caller int) error {
		return m.StoreContext(ctx, strconv.Itoa(caller%MapKeys), value)
	}
	flight := func(options ...client.HandleOption) Operation {
		f := client.NewFlight[string](c, r.Name, options...)
		return func(ctx context.Context, caller int) error {
			got, err := f.Do(ctx, strconv.Itoa(caller), func(context.Context, client.Token) (string, error) { return value, nil })
			return Expect(got, value, err)
		}
	}
	switch r.Workload {
	case "map-get":
		return func(ctx context.Context, _ int) error {
			got, _, err := m.LoadContext(ctx, "0")
			return Expect(got, value, err)
		}, nil
	case "map-put":
		return put, nil
	case "watch":
		changes := make(chan struct{}, r.Count+1)
		g.Go(func() error { return watch(ctx, m, changes) })
		return Watched(put, changes), await(ctx, changes)
	case "lock":
		return holding(func(ctx context.Context, caller int) (*client.Hold, error) {
			return c.Mutex(own(caller)).LockContext(ctx)
		}), nil
	case "semaphore":
		s := c.Semaphore(r.Name, int64(r.Callers))
		return holding(func(ctx context.Context, _ int) (*client.Hold, error) { return s.AcquireHold(ctx, 1) }), nil
	case "election":
		return func(ctx context.Context, caller int) error {
			l, err := c.Election(own(caller)).Campaign(ctx, "candidate")
			if err != nil {
				return err
			}
			return l.Resign(ctx)
		}, nil
	case "limiter":
		l := c.Limiter(r.Name, 1e6, 1e6)
		return func(ctx context.Context, _ int) error { return l.Wait(ctx) }, nil
	case "waitgroup":
		wg := c.WaitGroup(r.Name)
		return func(ctx context.Context, _ int) error {
			return errors.Join(wg.AddContext(ctx, 1), wg.AddContext(ctx, -1))
		}, nil
	case "once":
		return func(ctx context.Context, _ int) error { // with a new handle, because a handle caches the result
			return c.Once(r.Name).DoContext(ctx, func(context.Context, client.Token) error { return nil })
		}, nil
	case "flight":
		return flight(), nil
	case "flight-kept":
		return flight(client.WithKeep(time.Hour)), nil
	}
	return nil, errors.ErrUnsupported
}

func holding(acquire func(ctx context.Context, caller int) (*client.Hold, error)) Operation {
	return func(ctx context.Context, caller int) error {
		hold, err := acquire(ctx, caller)
		if err != nil {
			return err
		}
		return hold.Unlock(ctx)
	}
}

// watch signals once when the watch is established, and then for each change.
func watch(ctx context.Context, m *client.Map[string, string], changes chan<- struct{}) error {
	synced := false
	for e, err := range m.Watch(ctx, 0) {
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			return err
		}
		if synced = synced || e.Type == client.EventSynced; synced {
			changes <- struct{}{}
		}
	}
	return nil
}

// Expect returns the error of a read, or an error if it returned the wrong value.
func Expect(got, want string, err error) error {
	if err == nil && got != want {
		return errors.New("the value differs from the one that was stored")
	}
	return err
}
