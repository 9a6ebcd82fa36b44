package redis

import (
	"context"
	"time"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/frontend/redis/resp"
)

// setOptions are the arguments of SET after the key and the value.
type setOptions struct {
	condition string // NX, XX, IFEQ or empty
	compare   string // the argument of IFEQ
	get       bool
	keepTTL   bool
	expiry    expiry // 0 if there is none
	time      string // the argument of the expiry option
}

func parseSetOptions(args []string) (o setOptions, err error) {
	for i := 0; i < len(args); i++ {
		word, hasNext := upper(args[i]), i+1 < len(args)
		switch e := expiryNamed(word); {
		case (word == "NX" || word == "XX") && (o.condition == "" || o.condition == word):
			o.condition = word
		case word == "IFEQ" && hasNext && (o.condition == "" || o.condition == word):
			i++
			o.condition, o.compare = word, args[i]
		case word == "GET":
			o.get = true
		case word == "KEEPTTL" && o.expiry == 0:
			o.keepTTL = true
		case e != 0 && hasNext && !o.keepTTL && (o.expiry == 0 || o.expiry == e):
			i++
			o.expiry, o.time = e, args[i]
		default:
			return o, errSyntax
		}
	}
	return o, nil
}

// expiryNamed returns the expiry for a SET option, or 0 if the option is not an expiry.
func expiryNamed(option string) expiry {
	switch option {
	case "EX":
		return inSeconds
	case "PX":
		return inMilliseconds
	case "EXAT":
		return atSecond
	case "PXAT":
		return atMillisecond
	}
	return 0
}

// op returns the op for SET with these options. The caller must fill in the key.
func (o *setOptions) op(value string, now time.Time) (op keyop.Op, err error) {
	if o.expiry != 0 {
		n, ok := resp.ParseInt(o.time)
		if !ok {
			return op, errNotInteger
		}
		if n <= 0 {
			return op, invalidExpiry("set")
		}
		if op.TTL, err = o.expiry.ttl("set", n, now); err != nil {
			return op, err
		}
	}
	passed := o.expiry != 0 && op.TTL == 0
	switch o.condition {
	case "":
		return op, errPlainSet
	case "NX":
		op.Verb, op.Match, op.Value, op.Reveal = keyop.Take, keyop.MatchNothing, value, o.get
		if passed {
			op.TTL = keyop.MinTTL // 0 would mean that the key never expires
		}
		return op, nil
	case "XX":
		op.Compare, op.Reveal = value, true // XX never takes over another client's lock
	default:
		op.Compare, op.Reveal = o.compare, o.get
		if !passed {
			op.Value, op.SetValue = value, true
		}
	}
	op.Verb, op.Match = keyop.ExtendTo, keyop.MatchValue
	if o.keepTTL {
		op.Verb = keyop.ExtendBy
	} else if passed {
		op.Verb = keyop.Free
	}
	return op, nil
}

// set implements SET key value NX|XX|IFEQ old [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL].
func (c *conn) set(ctx context.Context, args []string) error {
	o, err := parseSetOptions(args[2:])
	if err != nil {
		return err
	}
	op, err := o.op(args[1], time.Now())
	if err != nil {
		return err
	}
	op.Names = args[:1]
	return c.execute(ctx, op, func(results []keyop.Key) {
		switch k := results[0]; {
		case k.Applied && !o.get:
			c.out.Status("OK")
		case k.Applied && o.condition != "NX":
			c.out.Bulk(op.Compare)
		case o.condition == "XX" && k.Holder == keyop.HolderKey && k.Value != op.Compare:
			c.out.Error(string(errOtherValue)) // a nil reply would mean that the key does not exist
		case k.Applied, !o.get, o.condition == "XX":
			c.out.Nil()
		case o.condition == "NX":
			c.out.Bulk(k.Value) // never reply with nil, which would tell the client that it has the lock
		default:
			c.writeValue(k)
		}
	})
}

// setNX implements SETNX key value.
func (c *conn) setNX(ctx context.Context, args []string) error {
	return c.execute(ctx, keyop.Op{Verb: keyop.Take, Names: args[:1], Match: keyop.MatchNothing, Value: args[1]}, c.countApplied)
}
