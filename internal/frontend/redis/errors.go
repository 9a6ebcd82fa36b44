package redis

import (
	"errors"
	"fmt"
	"strings"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/oidc"
)

// An errorReply is an error that is sent to the client verbatim. It starts with a Redis error code.
type errorReply string

func (e errorReply) Error() string { return string(e) }

// Clients recognize errors by their text, so these messages match Redis exactly.
const (
	errSyntax        errorReply = "ERR syntax error"
	errNotInteger    errorReply = "ERR value is not an integer or out of range"
	errNoAuth        errorReply = "NOAUTH Authentication required."
	errWrongPassword errorReply = "WRONGPASS invalid username-password pair or user is disabled."
	errNoScript      errorReply = "NOSCRIPT No matching script. Please use EVAL."
	errNoCluster     errorReply = "ERR This instance has cluster support disabled"
)

// These errors are specific to coordd. Some start with the same words as a Redis error, which makes clients
// fall back to another method.
const (
	errNoPasswords errorReply = "ERR AUTH <password> called without any password configured for the default user. " +
		"Remove the password from the client, or start coordd with --credentials-file"
	errPlainSet    errorReply = errSyntax + ": SET needs NX, XX or IFEQ; coordd stores locks, not data; see docs/redis.md"
	errTooLarge    errorReply = "ERR the command is larger than 64 KiB; use fewer or shorter keys"
	errLongValue   errorReply = "ERR the value is longer than 4096 bytes; use a short random value"
	errTooManyKeys errorReply = "ERR a command may have at most 100 keys"
	errNeedsTLS    errorReply = "ERR this port needs TLS: use rediss://, or redis-cli --tls"
	errOtherValue  errorReply = "ERR SET XX cannot replace the value of a lock, which may have another holder by now; " +
		"send the value used to acquire the lock, or use IFEQ. If you use ShedLock, upgrade to 6.7 or later"
)

const (
	maxQuoted    = 128   // maximum bytes of client input to quote in an error
	maxErrorText = 1_024 // maximum bytes of an error message from another package
)

func errorf(format string, args ...any) errorReply { return errorReply(fmt.Sprintf(format, args...)) }

// shorten truncates s to n bytes and makes it valid UTF-8, because some clients fail on errors that contain
// invalid UTF-8.
func shorten(s string, n int) string { return strings.ToValidUTF8(s[:min(len(s), n)], "?") }

// pubSubAdvice is the advice for libraries that use pub/sub to notify waiters of a release, as Spring's
// PUB_SUB_LOCK does.
const pubSubAdvice = "pub/sub is not supported, so clients must poll; with Spring's RedisLockRegistry, use SPIN_LOCK"

func unknownCommand(name string) errorReply {
	advice := "coordd supports only the lock subset of Redis"
	switch upper(name) {
	case "GETSET":
		advice = "storing a deadline as the value does not make a lock expire; release the lock with DEL and acquire it with SET NX EX"
	case "SENTINEL":
		advice = "Sentinel is not needed; connect to coordd as a standalone server"
	case "SUBSCRIBE", "PSUBSCRIBE":
		advice = pubSubAdvice
	}
	return errorf("ERR unknown command '%s': %s; see docs/redis.md", shorten(name, maxQuoted), advice)
}

func unknownScript(text, sum string) errorReply {
	advice := "coordd supports only known scripts that acquire, extend, read or release a lock"
	if strings.Contains(upper(text), "PUBLISH") {
		advice = pubSubAdvice
	}
	return errorf("ERR unknown script %s: %s; see docs/redis.md", sum, advice)
}

func unknownSubcommand(name string) errorReply {
	return errorf("ERR unknown subcommand '%s': coordd supports only the lock subset of Redis; see docs/redis.md", shorten(name, maxQuoted))
}

func wrongArity(command string) errorReply {
	return errorf("ERR wrong number of arguments for '%s' command", strings.ToLower(command))
}

func invalidExpiry(command string) errorReply {
	return errorf("ERR invalid expire time in '%s' command", strings.ToLower(command))
}

// replyWithError writes the reply for a command that failed with err. If the command may have taken effect,
// replyWithError returns the error instead, and the connection must be closed without a reply.
func (c *conn) replyWithError(err error) (telemetry.RedisResult, error) {
	reply, isReply := errors.AsType[errorReply](err)
	withCode := func(code string) errorReply { return errorReply(code + " " + shorten(err.Error(), maxErrorText)) }
	result := telemetry.RedisError
	switch {
	case isReply:
	case errors.Is(err, errQuit):
		return telemetry.RedisOK, err
	case errors.Is(err, keys.ErrUnauthenticated):
		reply, result = errNoAuth, telemetry.RedisDenied
	case errors.Is(err, keys.ErrWrongPassword):
		reply, result = errWrongPassword, telemetry.RedisDenied
		if cause, isJWT := errors.AsType[*oidc.Error](err); isJWT {
			reply += errorf(" Rejected %s", shorten(cause.Error(), maxErrorText))
		}
	case errors.Is(err, keys.ErrForbidden):
		reply, result = withCode("NOPERM"), telemetry.RedisDenied
	case errors.Is(err, keys.ErrNoPasswords):
		reply = errNoPasswords
	case errors.Is(err, keys.ErrUnavailable):
		reply, result = withCode("LOADING"), telemetry.RedisUnavailable
	case errors.Is(err, keys.ErrLimit):
		reply = withCode("OOM")
	case errors.Is(err, keys.ErrInvalid):
		reply = withCode("ERR")
	default:
		c.port.cfg.Logger.Debug("closed the connection of a Redis client without a reply", "client", c.raw.RemoteAddr(), "command", c.command.name, "err", err)
		return telemetry.RedisUnanswered, err
	}
	c.out.Error(string(reply))
	return result, nil
}
