package redis

import (
	"context"
	"slices"

	"coordd.dev/internal/core/keyop"
)

// maxQueued is the length of the longest transaction that can be translated into a single op.
const maxQueued = 2

const (
	errAborted errorReply = "EXECABORT Transaction discarded because of previous errors."

	servedForms = "a transaction may contain either one key command, or SETNX and EXPIRE on the same key; " +
		"after WATCH of one key, it may contain only DEL or EXPIRE of that key; see docs/redis.md"
	errNotQueued errorReply = "ERR " + servedForms
	errNotOneOp  errorReply = "EXECABORT Transaction discarded because of: " + servedForms
)

// A transaction holds the commands that have been queued since MULTI (rule R20).
type transaction struct {
	queued []queuedCommand
	failed bool   // a command was rejected, so EXEC will abort
	steps  []step // the steps of the queued commands, collected by EXEC
}

type queuedCommand struct {
	*command
	args []string
}

// A watch records the state of a key at the time of WATCH.
type watch struct {
	name    string    // includes the database prefix
	key     keyop.Key // its Value holds the stamp, which changes whenever the key does
	failed  bool      // WATCH got an error
	several bool      // other keys are watched too
}

// multi implements MULTI.
func (c *conn) multi(context.Context, []string) error {
	if c.tx != nil {
		return errorReply("ERR MULTI calls can not be nested")
	}
	c.tx = new(transaction)
	c.out.Status("OK")
	return nil
}

// enqueue adds the current command to the transaction.
func (c *conn) enqueue(args []string) error {
	if a := c.command.access; a == anybody || a == noKeys || len(c.tx.queued) == maxQueued {
		c.failTransaction()
		return errNotQueued
	}
	c.tx.queued = append(c.tx.queued, queuedCommand{c.command, slices.Clone(args)})
	c.out.Status("QUEUED")
	return nil
}

// failTransaction makes EXEC reject the transaction, if there is one.
func (c *conn) failTransaction() {
	if c.tx != nil {
		c.tx.failed = true
	}
}

// discard implements DISCARD.
func (c *conn) discard(context.Context, []string) error {
	if c.tx == nil {
		return errorReply("ERR DISCARD without MULTI")
	}
	c.tx, c.watch = nil, nil
	c.out.Status("OK")
	return nil
}

// watchKey implements WATCH key [key ...]. If WATCH fails, the next EXEC fails too, because the client may have sent
// EXEC without waiting for the reply to WATCH.
func (c *conn) watchKey(ctx context.Context, args []string) error {
	if c.tx != nil {
		return errorReply("ERR WATCH inside MULTI is not allowed")
	}
	switch name := c.withDatabase(args[0]); {
	case len(args) > 1, c.watch != nil && c.watch.name != name:
		c.watch = &watch{several: true}
	case c.watch == nil:
		c.watch = &watch{name: name, failed: true}
		return c.execute(ctx, keyop.Op{Verb: keyop.Read, Names: args, Match: keyop.MatchStamp}, func(results []keyop.Key) {
			c.watch.key, c.watch.failed = results[0], false
			c.out.Status("OK")
		})
	}
	c.out.Status("OK")
	return nil
}

// unwatch implements UNWATCH.
func (c *conn) unwatch(context.Context, []string) error {
	c.watch = nil
	c.out.Status("OK")
	return nil
}

// exec implements EXEC.
func (c *conn) exec(ctx context.Context, _ []string) error {
	if c.tx == nil {
		return errorReply("ERR EXEC without MULTI")
	}
	defer func() { c.tx, c.watch = nil, nil }()
	steps, err := c.collectSteps(ctx)
	if err != nil {
		return err
	}
	replyAll := func(results []keyop.Key) {
		c.out.Array(len(steps))
		for _, s := range steps {
			s.reply(results)
		}
	}
	switch {
	case c.watch != nil:
		return c.execWatched(ctx, steps, replyAll)
	case len(steps) == 0:
		replyAll(nil)
		return nil
	case len(steps) == 1:
		return c.runStep(ctx, step{steps[0].op, replyAll})
	}
	take, expire := steps[0].op, steps[1].op
	if take.Verb != keyop.Take || take.Match != keyop.MatchNothing || take.TTL != 0 || !slices.Equal(take.Names, expire.Names) ||
		expire.Verb != keyop.ExtendTo || expire.Match != keyop.MatchOwner || expire.If != 0 {
		return errNotOneOp
	}
	take.TTL = expire.TTL // unlike in Redis, a failed attempt does not change the holder's TTL
	return c.runStep(ctx, step{take, replyAll})
}

// collectSteps runs the handlers of the queued commands. Inside a transaction, each handler only validates its
// arguments and records one step.
func (c *conn) collectSteps(ctx context.Context) ([]step, error) {
	if c.tx.failed {
		return nil, errAborted
	}
	defer func(exec *command) { c.command = exec }(c.command)
	for _, q := range c.tx.queued {
		c.command = q.command
		if err := q.run(c, ctx, q.args); err != nil {
			return nil, err
		}
	}
	return c.tx.steps, nil
}

// execWatched executes steps if the watched key has not changed, and otherwise replies with nil.
func (c *conn) execWatched(ctx context.Context, steps []step, reply func([]keyop.Key)) error {
	w := c.watch
	op := keyop.Op{Verb: keyop.Read, Names: []string{w.name}}
	switch {
	case w.failed:
		return errAborted
	case w.several, len(steps) > 1:
		return errNotOneOp
	case len(steps) == 1:
		op = steps[0].op
		if op.Verb == keyop.Read || op.Match != keyop.MatchOwner || len(op.Names) > 1 || op.Names[0] != w.name {
			return errNotOneOp
		}
	}
	op.Match, op.Compare = keyop.MatchStamp, w.key.Value
	return c.runStep(ctx, step{op, func(results []keyop.Key) {
		if k := results[0]; k.Applied || k.Session == w.key.Session && k.Value == w.key.Value {
			reply(results)
		} else {
			c.out.NilArray()
		}
	}})
}
