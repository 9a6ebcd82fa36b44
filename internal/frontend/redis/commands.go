package redis

import (
	"context"
	"strings"
	"time"

	"coordd.dev/internal/platform/telemetry"
)

// A handler either executes a command and writes its reply, or returns an error and writes nothing. The arguments do
// not include the command name. The context is cancelled when the connection closes.
type handler func(c *conn, ctx context.Context, args []string) error

// An access specifies who may send a command, and what COMMAND reports about the command's keys.
type access uint8

const (
	anybody    access = iota + 1 // allowed even before AUTH
	noKeys                       // takes no keys
	transacts                    // begins, guards or ends a transaction, and is never queued
	readsKey                     // the first argument is a key
	readsKeys                    // all arguments are keys
	writesKey                    // the first argument is a key
	writesKeys                   // all arguments are keys
	runsScript                   // an argument specifies how many keys follow
)

// A command is an entry in the command table.
type command struct {
	name    string // uppercase
	arity   int    // number of arguments including the name; -n for at least n
	access  access
	run     handler // nil for the entry that represents all unknown commands
	usage   string  // argument syntax, for redis-cli's help
	summary string  // description, for redis-cli's help
	metric  telemetry.RedisCommand
}

// A commandTable holds all commands that the port supports.
type commandTable struct {
	all     []*command
	byName  map[string]*command // keyed by both the uppercase and the lowercase name
	unknown *command
}

func newCommandTable() commandTable {
	t := commandTable{byName: make(map[string]*command), unknown: &command{metric: telemetry.RedisCommandNamed("")}}
	add := func(synopsis string, arity int, a access, run handler, summary string) {
		name, usage, _ := strings.Cut(synopsis, " ")
		lower := strings.ToLower(name)
		cmd := &command{name: name, arity: arity, access: a, run: run, usage: usage, summary: summary, metric: telemetry.RedisCommandNamed(lower)}
		t.all, t.byName[name], t.byName[lower] = append(t.all, cmd), cmd, cmd
	}
	add("SET key value NX|XX|IFEQ old [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL]", -3, writesKey, (*conn).set, "Takes a lock with NX, or extends it with XX or IFEQ.")
	add("SETNX key value", 3, writesKey, (*conn).setNX, "Takes a lock without a TTL.")
	add("GET key", 2, readsKey, (*conn).get, "Returns the value of a lock's holder.")
	add("MGET key...", -2, readsKeys, (*conn).mget, "Returns the values of the holders of several locks.")
	add("EXISTS key...", -2, readsKeys, (*conn).exists, "Counts the locks that are held.")
	add("TTL key", 2, readsKey, remaining(time.Second), "Returns the seconds until a lock expires.")
	add("PTTL key", 2, readsKey, remaining(time.Millisecond), "Returns the milliseconds until a lock expires.")
	add("EXPIRE key s [NX|XX|GT|LT]", -3, writesKey, expire(inSeconds), "Sets the TTL of a lock in seconds.")
	add("PEXPIRE key ms [NX|XX|GT|LT]", -3, writesKey, expire(inMilliseconds), "Sets the TTL of a lock in milliseconds.")
	add("EXPIREAT key s [NX|XX|GT|LT]", -3, writesKey, expire(atSecond), "Sets the expiry of a lock as a Unix time.")
	add("PEXPIREAT key ms [NX|XX|GT|LT]", -3, writesKey, expire(atMillisecond), "Sets the expiry of a lock as a Unix time in milliseconds.")
	add("PERSIST key", 2, writesKey, (*conn).persist, "Removes the TTL of a lock.")
	add("DEL key...", -2, writesKeys, (*conn).del, "Releases locks regardless of their values.")
	add("UNLINK key...", -2, writesKeys, (*conn).del, "Releases locks regardless of their values.")
	add("DELEX key [IFEQ value]", -2, writesKey, (*conn).delEx, "Releases a lock. With IFEQ, the lock must have the given value.")
	add("DELIFEQ key value", 3, writesKey, (*conn).delIfEq, "Releases a lock if it has this value.")
	add("COORD.TOKEN key value", 3, readsKey, (*conn).token, "Returns the fencing token of a lock if it has this value.")
	add("EVAL text numkeys key... arg...", -3, runsScript, (*conn).eval, "Emulates a known script from a lock library.")
	add("EVALSHA sha1 numkeys key... arg...", -3, runsScript, (*conn).evalSHA, "Emulates the known script with this SHA1.")
	add("SCRIPT LOAD text|EXISTS sha1...|FLUSH", -2, noKeys, (*conn).script, "Checks whether scripts are known.")
	add("MULTI", 1, transacts, (*conn).multi, "Begins a transaction: one key command, or SETNX and EXPIRE.")
	add("EXEC", 1, transacts, (*conn).exec, "Executes a transaction atomically, or rejects all of it.")
	add("DISCARD", 1, transacts, (*conn).discard, "Drops a transaction.")
	add("WATCH key", -2, transacts, (*conn).watchKey, "Watches a lock. The next transaction can release or extend the lock only if the lock is unchanged.")
	add("UNWATCH", 1, noKeys, (*conn).unwatch, "Ends WATCH.")
	add("HELLO [2|3 [AUTH user token] [SETNAME name]]", -1, anybody, (*conn).hello, "Selects the protocol version and authenticates.")
	add("AUTH [user] token", -2, anybody, (*conn).auth, "Authenticates with a token.")
	add("QUIT", -1, anybody, (*conn).quit, "Closes the connection.")
	add("PING [message]", -1, noKeys, (*conn).ping, "Returns PONG, or its argument.")
	add("ECHO message", 2, noKeys, (*conn).echo, "Returns its argument.")
	add("SELECT n", 2, noKeys, (*conn).selectDatabase, "Chooses a database; key k of database n is the lock dbN:k.")
	add("CLIENT ID|INFO|GETNAME|SETNAME name|SETINFO field value", -2, noKeys, (*conn).clientCommand, "Describes the connection.")
	add("INFO [section...]", -1, noKeys, (*conn).info, "Describes the node.")
	add("COMMAND [COUNT|LIST|INFO name...|DOCS name...]", -1, noKeys, (*conn).describeCommands, "Describes the commands.")
	add("WAIT replicas timeout", 3, noKeys, (*conn).wait, "Returns how many other nodes store each write before it is acknowledged.")
	add("CLUSTER subcommand", -2, noKeys, (*conn).cluster, "Returns an error: the nodes act as a single Redis server, not a Redis Cluster.")
	add("SUBSCRIBE channel", -2, noKeys, (*conn).subscribe, "Accepts only the channel that StackExchange.Redis needs to connect.")
	return t
}

// find looks up a command by name, ignoring case. It returns t.unknown if there is no such command.
func (t *commandTable) find(name string) *command {
	if cmd := t.byName[name]; cmd != nil {
		return cmd
	}
	if cmd := t.byName[upper(name)]; cmd != nil {
		return cmd
	}
	return t.unknown
}

// upper converts a command or option to uppercase. Like Redis, and unlike strings.ToUpper, it changes only
// ASCII letters.
func upper(word string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' {
			return r - 'a' + 'A'
		}
		return r
	}, word)
}
