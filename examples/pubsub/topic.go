package main

import (
	"context"
	"errors"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// topics returns the map that stores the topics. A publisher stores each message under the topic's
// key. Subscribers watch the map and receive every value in order, even if it has since been
// overwritten. This design has several advantages:
//
//   - A message costs one log entry, regardless of the number of subscribers. The publisher does not
//     need to keep track of the subscribers or wait for them.
//   - Each subscriber reads at its own pace, and resumes where it left off after reconnecting. The
//     cluster keeps the last 131,072 changes across all objects, and limits this history to 64 MiB. A
//     subscriber that falls further behind is notified that it has missed messages.
//   - A new subscriber gets the latest message.
//
// The cluster discards older messages. If a subscriber must receive every message, even after being
// offline for a long time, use a channel or a log instead.
func topics(c *client.Client, p demo.Env) *client.Map[string, string] {
	return client.NewMap[string, string](c, p.Object("topics"))
}

// publish returns when the cluster has accepted the message and its position in the order.
func publish(ctx context.Context, c *client.Client, p demo.Env, topic, text string) error {
	return topics(c, p).StoreContext(ctx, topic, text)
}

// subscribe calls each with the latest message of the topic, if there is one, and with all later
// ones, until ctx ends or each returns an error.
func subscribe(ctx context.Context, c *client.Client, p demo.Env, topic string, each func(ctx context.Context, text string) error) error {
	for {
		err := follow(ctx, topics(c, p), topic, each)
		if !errors.Is(err, client.ErrSkipped) {
			return err
		}
		p.Say("fell behind and missed some messages; resuming at the latest one")
	}
}

// follow calls each for the messages of one watch.
func follow(ctx context.Context, topics *client.Map[string, string], topic string, each func(ctx context.Context, text string) error) error {
	for ev, err := range topics.Watch(ctx, 0) {
		if err != nil {
			return err
		}
		if ev.Type == client.EventStored && ev.Key == topic {
			if err := each(ctx, ev.Value); err != nil {
				return err
			}
		}
	}
	return nil
}
