package redis

import (
	"context"
	"slices"
	"strconv"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/telemetry"
)

// execute has the cluster execute an op whose Names are keys as the client gave them, perhaps with duplicates. It
// calls reply with one element for each of them.
func (c *conn) execute(ctx context.Context, op keyop.Op, reply func([]keyop.Key)) error {
	if len(op.Names) > keyop.MaxKeys {
		return c.tooLarge(errTooManyKeys)
	}
	if max(len(op.Value), len(op.Compare)) > keyop.MaxValue {
		return c.tooLarge(errLongValue)
	}
	names := make([]string, len(op.Names))
	for i, key := range op.Names {
		var err error
		if names[i], err = c.lockName(key); err != nil {
			return err
		}
	}
	op.Names = distinct(names)
	if err := c.flush(); err != nil && op.Verb == keyop.Take {
		return err
	}
	return c.client.Do(ctx, c.command.name, op, func(r keyop.Result) error {
		c.refused = op.Verb != keyop.Read && r.NumApplied() == 0
		reply(expand(&op, r.Keys, names))
		if slices.ContainsFunc(r.Keys, func(k keyop.Key) bool { return k.Created }) {
			return c.flush() // if the client cannot learn that it has the lock, Do frees it (rule R6)
		}
		return nil
	})
}

// tooLarge counts a refusal because of a size, and returns its reply.
func (c *conn) tooLarge(reply errorReply) error {
	c.port.metrics.Refusals.Add(telemetry.LimitSize, 1)
	return reply
}

// lockName returns the name of the lock that a key stands for (rule R1).
func (c *conn) lockName(key string) (string, error) {
	name := key
	if c.database != 0 {
		name = "db" + strconv.FormatInt(c.database, 10) + ":" + key
	}
	if key != "" && core.ValidName(name) {
		return name, nil
	}
	most := core.MaxName - (len(name) - len(key))
	reply := errorf("ERR invalid key %q: a key must be 1 to %d bytes of UTF-8 without control characters", key[:min(len(key), maxQuoted)], most)
	if len(key) > most {
		return "", c.tooLarge(reply)
	}
	return "", reply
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

// expand returns what an op did to each of names, from its results for op.Names. A key that is named twice is freed
// only once. Holders that are no keys of the client get the value that GET shows (rule R10).
func expand(op *keyop.Op, results []keyop.Key, names []string) []keyop.Key {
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

// countApplied replies to how many keys an op was applied.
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
