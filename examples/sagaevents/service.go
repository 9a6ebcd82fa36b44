package main

import (
	"context"
	"errors"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// capacity is the capacity of the channel of each service. The services send to each other in a
// circle. If all channels were full, each service would wait for another one. The capacity must
// therefore be higher than the number of open orders, which a semaphore could guarantee.
const capacity = 1024

// A service reacts to the events of its channel. Several processes can run the same service.
type service struct {
	part   demo.Env
	client *client.Client
	rules  map[fact]rule
	events *client.Chan[event]
	// done stands for the database of the service. A real service stores its work and the event
	// that caused it in one transaction.
	done *client.Map[string, event]
}

func newService(c *client.Client, p demo.Env, name string) *service {
	return &service{
		part:   p,
		client: c,
		rules:  services()[name],
		events: client.NewChan[event](c, p.Object(name), capacity),
		done:   client.NewMap[string, event](c, p.Object(name+"/done")),
	}
}

// run reacts to events until ctx ends. It acknowledges an event after it has sent the one that
// follows. If the process dies before that, the next process gets the event again, and may send the
// one that follows twice.
func (s *service) run(ctx context.Context) error {
	return s.events.Work(ctx, 1, func(ctx context.Context, d *client.Delivery[event]) error { return s.react(ctx, d.Value) })
}

// react does the work for an event only once, but sends the event that follows each time, because a
// process that did the work before may have died before it could send it.
func (s *service) react(ctx context.Context, e event) error {
	r, ok := s.rules[e.What]
	if !ok {
		return errors.New("there is no rule for it: is an older version of this service running?")
	}
	did, again, err := s.done.LoadOrStoreContext(ctx, e.key(), r.does(e))
	if err != nil {
		return err
	}
	note := ""
	if again {
		note = ", as before"
	}
	s.part.Say("%s: %s%s", did.Order, did, note)
	to, ok := r.tells[did.What]
	if !ok {
		return nil
	}
	return client.NewChan[event](s.client, s.part.Object(to), capacity).SendContext(ctx, did)
}
