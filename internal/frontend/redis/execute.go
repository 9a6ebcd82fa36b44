package redis

import (
	"context"
	"slices"
	"strconv"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/keys"
)

// A step holds a command's op and the function that writes its reply.
type step struct {
	op    keyop.Op // Names include the database prefix, and may contain duplicates
	reply func([]keyop.Key)
}

// execute runs an op on the cluster, and calls reply with one result per name. The names in op.Names are the keys as
// the client sent them, and may contain duplicates. Inside a transaction, execute only records the step for EXEC.
func (c *conn) execute(ctx context.Context, op keyop.Op, reply func([]keyop.Key)) error {
	if len(op.Names) > keyop.MaxKeys {
		return c.tooLarge(errTooManyKeys)
	}
	if max(len(op.Value), len(op.Compare)) > keyop.MaxValue {
		return c.tooLarge(errLongValue)
	}
	names := make([]string, len(op.Names))
	for i, key := range op.Names {
		names[i] = c.withDatabase(key)
	}
	op.Names = names
	if c.tx != nil {
		c.tx.steps = append(c.tx.steps, step{op, reply})
		return nil
	}
	return c.runStep(ctx, step{op, reply})
}

// runStep runs a step on the cluster and writes its reply.
func (c *conn) runStep(ctx context.Context, s step) error {
	op := s.op
	op.Names = distinct(op.Names)
	if err := c.flush(); err != nil && op.Verb == keyop.Take {
		return err
	}
	return c.client.Do(ctx, c.command.name, op, func(r keyop.Result) error {
		c.refused = op.Verb != keyop.Read && r.NumApplied() == 0
		s.reply(expand(&op, r.Keys, s.op.Names))
		if slices.ContainsFunc(r.Keys, func(k keyop.Key) bool { return k.Created }) {
			return c.flushGrant() // if the reply cannot be delivered, Do releases the lock (rule R6)
		}
		return nil
	})
}

// tooLarge records in the metrics that a command exceeded a size limit, and returns the given reply.
func (c *conn) tooLarge(reply errorReply) error {
	c.port.metrics.Refusals.Add(telemetry.LimitSize, 1)
	return reply
}

// withDatabase adds the selected database's prefix to a key (rule R1).
func (c *conn) withDatabase(key string) string {
	if c.database == 0 {
		return key
	}
	return "db" + strconv.FormatInt(c.database, 10) + ":" + key
}

// distinct returns the first occurrence of each name.
func distinct(names []string) []string {
	if len(names) == 1 {
		return names
	}
	var first []string
	for _, name := range names {
		if !slices.Contains(first, name) {
			first = append(first, name)
		}
	}
	return first
}

// expand maps the results for op.Names back to names, which may contain duplicates. A key that is named twice
// is reported as freed only once. A lock with a foreign holder (keyop.HolderOther) gets the placeholder value
// that GET returns (rule R10).
func expand(op *keyop.Op, results []keyop.Key, names []string) []keyop.Key {
	if len(names) == len(results) && !op.Reveal {
		return results
	}
	all := make([]keyop.Key, len(names))
	for i, name := range names {
		k := results[slices.Index(op.Names, name)]
		switch {
		case op.Verb == keyop.Free && k.Applied && slices.Contains(names[:i], name):
			k = keyop.Key{Holder: keyop.HolderNone}
		case op.Reveal && k.Holder == keyop.HolderOther:
			k.Value = keys.ForeignValue(k)
		}
		all[i] = k
	}
	return all
}

// countApplied replies with the number of keys that an op was applied to.
func (c *conn) countApplied(results []keyop.Key) {
	c.out.Int(int64(keyop.Result{Keys: results}.NumApplied()))
}

// writeValue replies with the value of a lock's holder, or nil if the lock is free.
func (c *conn) writeValue(k keyop.Key) {
	if k.Holder == keyop.HolderNone {
		c.out.Nil()
	} else {
		c.out.Bulk(k.Value)
	}
}
