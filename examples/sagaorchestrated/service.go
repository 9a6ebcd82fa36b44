package main

import (
	"context"
	"fmt"
	"time"

	"coordd.dev/client"
	"coordd.dev/examples/internal/demo"
)

// lease is short, so that the example does not wait long after a process was killed.
const lease = 4 * time.Second

// services returns for each service a function that says why it refuses an order, or "" if it
// accepts it.
func services() map[string]func(order) string {
	return map[string]func(order) string{
		"order": func(order) string { return "" },
		"payment": func(o order) string {
			if o.Count > 20 {
				return "the card does not have that much"
			}
			return ""
		},
		"stock": func(o order) string {
			if o.Count > 5 {
				return fmt.Sprintf("no %d %s are left", o.Count, o.Item)
			}
			return ""
		},
	}
}

// serviceRole runs the service with the name of this process.
func serviceRole(ctx context.Context, p demo.Env) error {
	c, err := client.Dial(ctx, "", client.WithName(p.Name), demo.WithTTL(lease))
	if err != nil {
		return err
	}
	defer c.Close()
	return newService(c, p, p.Name).run(ctx)
}

// A service executes each command once, even if it receives it several times. Several processes can
// run the same service.
type service struct {
	part     demo.Env
	refuses  func(order) string
	commands *client.Chan[command]
	replies  *client.Chan[reply]
	// done stands for the database of the service. A real service stores the effect of a command
	// and its key in one transaction. The key prevents a second execution.
	done *client.Map[string, effect]
}

// An effect is the result of a command.
type effect struct {
	Count   int    `json:"count"`
	Refused string `json:"refused,omitempty"`
}

func newService(c *client.Client, p demo.Env, name string) *service {
	return &service{
		part:     p,
		refuses:  services()[name],
		commands: client.NewChan[command](c, p.Object(name), capacity),
		replies:  client.NewChan[reply](c, p.Object("replies"), capacity),
		done:     client.NewMap[string, effect](c, p.Object(name+"/done")),
	}
}

// run executes commands until ctx ends. It acknowledges a command after it has replied. If the
// process dies before that, the next process gets the command.
func (s *service) run(ctx context.Context) error {
	return s.commands.Work(ctx, 1, func(ctx context.Context, d *client.Delivery[command]) error { return s.serve(ctx, d.Value) })
}

func (s *service) serve(ctx context.Context, cmd command) error {
	ctx, span := continued(ctx, cmd.Trace, cmd.Verb)
	defer span.End()
	did, again, err := s.done.LoadOrStoreContext(ctx, cmd.key(), s.effectOf(cmd))
	if err != nil {
		return err
	}
	note := ""
	if again {
		note = ", as before"
	}
	r := reply{Key: cmd.key(), Refused: did.Refused, Trace: traceOf(ctx)}
	s.part.Say("%s: %s%s", cmd.key(), r, note)
	return s.replies.SendContext(ctx, r)
}

// effectOf returns the effect of a command. A command that undoes a step has a negative count.
func (s *service) effectOf(cmd command) effect {
	for _, is := range steps() {
		if is.undo == cmd.Verb {
			return effect{Count: -cmd.Order.Count}
		}
	}
	if why := s.refuses(cmd.Order); why != "" {
		return effect{Refused: why}
	}
	return effect{Count: cmd.Order.Count}
}
