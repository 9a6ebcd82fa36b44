package redis

import (
	"context"
	"strconv"
	"time"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/frontend/redis/resp"
)

// tieBreakerKey is read by StackExchange.Redis on each connection, to choose among several masters.
const tieBreakerKey = "__Booksleeve_TieBreak"

// get implements GET key.
func (c *conn) get(ctx context.Context, args []string) error {
	if args[0] == tieBreakerKey && c.tx == nil {
		c.out.Nil()
		return nil
	}
	op := keyop.Op{Verb: keyop.Read, Names: args, Match: keyop.MatchOwner, Reveal: true}
	return c.execute(ctx, op, func(results []keyop.Key) { c.writeValue(results[0]) })
}

// mget implements MGET key [key ...].
func (c *conn) mget(ctx context.Context, args []string) error {
	op := keyop.Op{Verb: keyop.Read, Names: args, Match: keyop.MatchOwner, Reveal: true}
	return c.execute(ctx, op, func(results []keyop.Key) {
		c.out.Array(len(results))
		for _, k := range results {
			c.writeValue(k)
		}
	})
}

// exists implements EXISTS key [key ...]. Like the TTL command, it uses MatchNothing, so that it does not prevent an
// acquisition from being undone (rule R6). Undoing is still safe, because the reply does not tell a client that it
// holds the lock.
func (c *conn) exists(ctx context.Context, args []string) error {
	return c.execute(ctx, keyop.Op{Verb: keyop.Read, Names: args, Match: keyop.MatchNothing}, func(results []keyop.Key) {
		var held int64
		for _, k := range results {
			if k.Holder != keyop.HolderNone {
				held++
			}
		}
		c.out.Int(held)
	})
}

// remaining returns the handler for TTL key or PTTL key. PTTL rounds down, so it never overstates the remaining
// time. TTL rounds that value to the nearest second, as Redis does.
func remaining(unit time.Duration) handler {
	return func(c *conn, ctx context.Context, args []string) error {
		return c.execute(ctx, keyop.Op{Verb: keyop.Read, Names: args, Match: keyop.MatchNothing}, func(results []keyop.Key) {
			switch k := results[0]; {
			case k.Holder == keyop.HolderNone:
				c.out.Int(-2)
			case k.Remaining == 0:
				c.out.Int(-1)
			default:
				c.out.Int(int64(k.Remaining.Truncate(time.Millisecond).Round(unit) / unit))
			}
		})
	}
}

// token implements COORD.TOKEN key value (rule R11).
func (c *conn) token(ctx context.Context, args []string) error {
	op := keyop.Op{Verb: keyop.Read, Names: args[:1], Match: keyop.MatchValue, Compare: args[1]}
	return c.execute(ctx, op, func(results []keyop.Key) {
		if k := results[0]; k.Applied {
			c.out.Bulk(strconv.FormatUint(uint64(k.Token), 10))
		} else {
			c.out.Nil()
		}
	})
}

// expire returns the handler for EXPIRE key time [NX|XX|GT|LT] or one of its variants.
func expire(e expiry) handler {
	return func(c *conn, ctx context.Context, args []string) (err error) {
		op := keyop.Op{Verb: keyop.ExtendTo, Names: args[:1], Match: keyop.MatchOwner}
		if op.If, err = parseConditions(args[2:]); err != nil {
			return err
		}
		n, ok := resp.ParseInt(args[1])
		if !ok {
			return errNotInteger
		}
		if op.TTL, err = e.ttl(c.command.name, n, time.Now()); err != nil {
			return err
		}
		if op.TTL == 0 {
			op.Verb = keyop.Free
		}
		return c.execute(ctx, op, c.countApplied)
	}
}

func parseConditions(options []string) (all keyop.Condition, err error) {
	for _, option := range options {
		switch upper(option) {
		case "NX":
			all |= keyop.IfNoTTL
		case "XX":
			all |= keyop.IfTTL
		case "GT":
			all |= keyop.IfLonger
		case "LT":
			all |= keyop.IfShorter
		default:
			return 0, errorf("ERR Unsupported option %s", shorten(option, maxQuoted))
		}
	}
	if all&keyop.IfNoTTL != 0 && all != keyop.IfNoTTL {
		return 0, errorReply("ERR NX and XX, GT or LT options at the same time are not compatible")
	}
	if all&keyop.IfLonger != 0 && all&keyop.IfShorter != 0 {
		return 0, errorReply("ERR GT and LT options at the same time are not compatible")
	}
	return all, nil
}

// persist implements PERSIST key.
func (c *conn) persist(ctx context.Context, args []string) error {
	return c.execute(ctx, keyop.Op{Verb: keyop.ExtendTo, Names: args, Match: keyop.MatchOwner, If: keyop.IfTTL}, c.countApplied)
}

// del implements DEL key [key ...], and UNLINK.
func (c *conn) del(ctx context.Context, args []string) error {
	return c.execute(ctx, keyop.Op{Verb: keyop.Free, Names: args, Match: keyop.MatchOwner}, c.countApplied)
}

// delEx implements DELEX key [IFEQ value].
func (c *conn) delEx(ctx context.Context, args []string) error {
	switch {
	case len(args) == 1:
		return c.del(ctx, args)
	case len(args) != 3:
		return wrongArity(c.command.name)
	case upper(args[1]) != "IFEQ":
		return errSyntax + ": coordd supports only the IFEQ condition for DELEX"
	}
	return c.delIfEq(ctx, []string{args[0], args[2]})
}

// delIfEq implements DELIFEQ key value.
func (c *conn) delIfEq(ctx context.Context, args []string) error {
	return c.execute(ctx, keyop.Op{Verb: keyop.Free, Names: args[:1], Match: keyop.MatchValue, Compare: args[1]}, c.countApplied)
}
