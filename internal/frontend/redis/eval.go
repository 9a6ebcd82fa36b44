package redis

import (
	"context"
	"strings"
	"sync"
	"time"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/frontend/redis/resp"
	"coordd.dev/internal/frontend/redis/script"
)

// maxCachedScripts is the number of SHA1s that a scriptCache keeps. If a script has been evicted, the client
// gets NOSCRIPT, as it would after a Redis restart, and sends the source again.
const maxCachedScripts = 1_024

// A scriptCache stores the SHA1s of scripts that match a known script only after reduction (rule S2).
type scriptCache struct {
	mu    sync.RWMutex
	bySum map[string]*script.Script
	sums  []string // oldest first
}

// find returns the script with the given SHA1, ignoring case, or nil if there is none.
func (sc *scriptCache) find(sum string) *script.Script {
	sum = strings.ToLower(sum)
	if s, ok := script.BySHA1(sum); ok {
		return s
	}
	sc.mu.RLock()
	defer sc.mu.RUnlock()
	return sc.bySum[sum]
}

// load looks up a script by its source, and returns the script and its SHA1. It caches the SHA1 for later calls
// to find (rule S4).
func (sc *scriptCache) load(text string) (*script.Script, string, error) {
	s, sum, ok := script.ByText(text)
	if !ok {
		return nil, "", unknownScript(text, sum)
	}
	if sc.find(sum) == nil {
		sc.remember(sum, s)
	}
	return s, sum, nil
}

func (sc *scriptCache) remember(sum string, s *script.Script) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if sc.bySum[sum] != nil {
		return
	}
	if sc.bySum == nil {
		sc.bySum = make(map[string]*script.Script)
	}
	if len(sc.sums) == maxCachedScripts {
		delete(sc.bySum, sc.sums[0])
		sc.sums = sc.sums[1:]
	}
	sc.bySum[sum], sc.sums = s, append(sc.sums, sum)
}

// eval implements EVAL text numkeys [key ...] [arg ...].
func (c *conn) eval(ctx context.Context, args []string) error {
	keys, argv, err := splitScriptArguments(args[1:])
	if err != nil {
		return err
	}
	s, _, err := c.port.scripts.load(args[0])
	if err != nil {
		return err
	}
	return c.runScript(ctx, s, keys, argv)
}

// evalSHA implements EVALSHA sha1 numkeys [key ...] [arg ...] (rule S3).
func (c *conn) evalSHA(ctx context.Context, args []string) error {
	keys, argv, err := splitScriptArguments(args[1:])
	if err != nil {
		return err
	}
	s := c.port.scripts.find(args[0])
	if s == nil {
		return errNoScript
	}
	return c.runScript(ctx, s, keys, argv)
}

// splitScriptArguments returns the KEYS and ARGV of a script. The first element of args is the number of keys.
func splitScriptArguments(args []string) (keys, argv []string, err error) {
	n, ok := resp.ParseInt(args[0])
	switch args = args[1:]; {
	case !ok:
		return nil, nil, errNotInteger
	case n > int64(len(args)):
		return nil, nil, errorReply("ERR Number of keys can't be greater than number of args")
	case n < 0:
		return nil, nil, errorReply("ERR Number of keys can't be negative")
	}
	return args[:n:n], args[n:], nil
}

func (c *conn) runScript(ctx context.Context, s *script.Script, keys, argv []string) error {
	op, err := s.Op(keys, argv, time.Now().UnixMilli())
	if err != nil {
		return errorf("ERR %s", shorten(err.Error(), maxErrorText))
	}
	if n, selects := s.Database(argv); selects {
		defer func(database int64) { c.database = database }(c.database)
		c.database = n
	}
	return c.execute(ctx, op, func(results []keyop.Key) { c.writeScriptReply(s.Reply(results)) })
}

func (c *conn) writeScriptReply(r script.Reply) {
	switch r.Kind {
	case script.Integer:
		c.out.Int(r.Int)
	case script.Status:
		c.out.Status(r.Text)
	case script.Bulk:
		c.out.Bulk(r.Text)
	case script.Array:
		c.out.Array(len(r.Items))
		for _, item := range r.Items {
			c.writeScriptReply(item)
		}
	default:
		c.out.Nil()
	}
}

// script implements SCRIPT LOAD text, SCRIPT EXISTS sha1 [sha1 ...] and SCRIPT FLUSH [ASYNC|SYNC]. FLUSH does
// nothing, so that one client cannot remove scripts that others use.
func (c *conn) script(_ context.Context, args []string) error {
	switch sub, rest := upper(args[0]), args[1:]; {
	case sub == "LOAD" && len(rest) == 1:
		_, sum, err := c.port.scripts.load(rest[0])
		if err != nil {
			return err
		}
		c.out.Bulk(sum)
	case sub == "EXISTS" && len(rest) > 0:
		c.out.Array(len(rest))
		for _, sum := range rest {
			if c.port.scripts.find(sum) != nil {
				c.out.Int(1)
			} else {
				c.out.Int(0)
			}
		}
	case sub == "FLUSH" && (len(rest) == 0 || len(rest) == 1 && (upper(rest[0]) == "ASYNC" || upper(rest[0]) == "SYNC")):
		c.out.Status("OK")
	case sub == "FLUSH":
		return errSyntax
	case sub == "LOAD", sub == "EXISTS":
		return wrongArity("script|" + sub)
	default:
		return unknownSubcommand(args[0])
	}
	return nil
}
