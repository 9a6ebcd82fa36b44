package redis

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"coordd.dev/internal/node/redis/resp"
)

const (
	// maxLabel is how many bytes are kept of the name of a connection, and of its library and that version.
	maxLabel = 256

	// masterChangedChannel is the channel to which StackExchange.Redis subscribes on connecting.
	masterChangedChannel = "__Booksleeve_MasterChanged"
)

// hello is HELLO [2|3 [AUTH user password] [SETNAME name]].
func (c *conn) hello(_ context.Context, args []string) error {
	protocol := c.protocol()
	if len(args) > 0 {
		var ok bool
		if protocol, ok = resp.ParseInt(args[0]); !ok {
			return errorReply("ERR Protocol version is not an integer or out of range")
		}
		if protocol != 2 && protocol != 3 {
			return errorReply("NOPROTO unsupported protocol version")
		}
		args = args[1:]
	}
	credentials, name, err := parseHelloOptions(args, c.name)
	if err != nil {
		return err
	}
	if credentials != nil {
		err = c.authenticate(credentials[0], credentials[1])
	} else {
		err = c.client.CheckAuthenticated(c.command.name)
	}
	if err != nil {
		return err
	}
	c.name, c.out.RESP3 = name, protocol == 3
	c.describe()

	text := func(key, value string) { c.out.Bulk(key); c.out.Bulk(value) }
	number := func(key string, value int64) { c.out.Bulk(key); c.out.Int(value) }
	c.out.Map(7)
	text("server", "redis")
	text("version", redisVersion)
	number("proto", protocol)
	number("id", c.id)
	text("mode", "standalone")
	text("role", "master")
	c.out.Bulk("modules")
	c.out.Array(0)
	return nil
}

// parseHelloOptions returns the user and the password, or nil, and the name that the connection is to have.
func parseHelloOptions(args []string, oldName string) (credentials []string, name string, err error) {
	for name = oldName; len(args) > 0 && err == nil; {
		switch option := upper(args[0]); {
		case option == "AUTH" && len(args) >= 3:
			credentials, args = args[1:3], args[3:]
		case option == "SETNAME" && len(args) >= 2:
			name, err = label("Client names", args[1])
			args = args[2:]
		default:
			err = errorf("ERR Syntax error in HELLO option '%s'", shorten(args[0], maxQuoted))
		}
	}
	return credentials, name, err
}

func (c *conn) protocol() int64 {
	if c.out.RESP3 {
		return 3
	}
	return 2
}

// auth is AUTH [user] password (rule R12).
func (c *conn) auth(_ context.Context, args []string) error {
	if len(args) > 2 {
		return errSyntax
	}
	var user string
	if len(args) == 2 {
		user = args[0]
	}
	if err := c.authenticate(user, args[len(args)-1]); err != nil {
		return err
	}
	c.out.Status("OK")
	return nil
}

func (c *conn) authenticate(user, password string) error {
	if err := c.client.Authenticate(user, password); err != nil {
		return err
	}
	c.liftLimits()
	return nil
}

// quit is QUIT.
func (c *conn) quit(context.Context, []string) error {
	c.out.Status("OK")
	return errQuit
}

// ping is PING [message]. It fails while the node cannot serve (rule R19).
func (c *conn) ping(_ context.Context, args []string) error {
	c.client.ProbeLeader()
	switch err := c.port.trouble(); {
	case len(args) > 1:
		return wrongArity(c.command.name)
	case err != nil:
		return err
	case c.subscribed && !c.out.RESP3: // the client expects the form of a message
		c.out.Array(2)
		c.out.Bulk("pong")
		c.out.Bulk(strings.Join(args, ""))
	case len(args) == 1:
		c.out.Bulk(args[0])
	default:
		c.out.Status("PONG")
	}
	return nil
}

// echo is ECHO message.
func (c *conn) echo(_ context.Context, args []string) error {
	c.out.Bulk(args[0])
	return nil
}

// selectDatabase is SELECT n. There is no fixed number of databases, because each is only a prefix of names.
func (c *conn) selectDatabase(_ context.Context, args []string) error {
	n, ok := resp.ParseInt(args[0])
	if !ok {
		return errNotInteger
	}
	if n < 0 || n > math.MaxInt32 {
		return errorReply("ERR DB index is out of range")
	}
	c.database = n
	c.out.Status("OK")
	return nil
}

// clientCommand is CLIENT ID, INFO, GETNAME, SETNAME name, and SETINFO LIB-NAME|LIB-VER value.
func (c *conn) clientCommand(_ context.Context, args []string) error {
	switch sub, rest := upper(args[0]), args[1:]; {
	case sub == "ID" && len(rest) == 0:
		c.out.Int(c.id)
	case sub == "INFO" && len(rest) == 0:
		c.out.Text(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s age=%d db=%d resp=%d lib-name=%s lib-ver=%s\n",
			c.id, c.raw.RemoteAddr(), c.raw.LocalAddr(), c.name, time.Since(c.opened)/time.Second, c.database, c.protocol(), c.library, c.libraryVersion))
	case sub == "GETNAME" && len(rest) == 0 && c.name == "":
		c.out.Nil()
	case sub == "GETNAME" && len(rest) == 0:
		c.out.Bulk(c.name)
	case sub == "SETNAME" && len(rest) == 1:
		return c.setLabel(&c.name, "Client names", rest[0])
	case sub == "SETINFO" && len(rest) == 2 && upper(rest[0]) == "LIB-NAME":
		return c.setLabel(&c.library, rest[0], rest[1])
	case sub == "SETINFO" && len(rest) == 2 && upper(rest[0]) == "LIB-VER":
		return c.setLabel(&c.libraryVersion, rest[0], rest[1])
	case sub == "SETINFO" && len(rest) == 2:
		return errorf("ERR Unrecognized option '%s'", shorten(rest[0], maxQuoted))
	case sub == "ID", sub == "INFO", sub == "GETNAME", sub == "SETNAME", sub == "SETINFO":
		return wrongArity("client|" + sub)
	case sub == "TRACKING":
		return errorf("ERR unknown subcommand '%s': coordd does not support client-side caching; disable it in the client (in rueidis, set DisableCache)", args[0])
	default:
		return unknownSubcommand(args[0])
	}
	return nil
}

// setLabel sets a text by which people recognize the connection. what names it in an error.
func (c *conn) setLabel(field *string, what, value string) error {
	value, err := label(what, value)
	if err != nil {
		return err
	}
	*field = value
	c.describe()
	c.out.Status("OK")
	return nil
}

// label returns as much of value as a connection keeps, or an error unless it is one word of printable ASCII.
func label(what, value string) (string, error) {
	if strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errorf("ERR %s cannot contain spaces, newlines or special characters.", what)
	}
	return strings.Clone(shorten(value, maxLabel)), nil
}

func (c *conn) describe() {
	c.client.Describe(c.name, strings.TrimSpace(c.library+" "+c.libraryVersion))
}

// wait is WAIT replicas timeout. Every change that was answered is committed already.
func (c *conn) wait(_ context.Context, args []string) error {
	if _, ok := resp.ParseInt(args[0]); !ok {
		return errNotInteger
	}
	switch timeout, ok := resp.ParseInt(args[1]); {
	case !ok:
		return errorReply("ERR timeout is not an integer or out of range")
	case timeout < 0:
		return errorReply("ERR timeout is negative")
	}
	c.out.Int(int64(c.port.cfg.Keys.Acknowledgers()))
	return nil
}

// cluster is CLUSTER. By its error, clients recognize a single server.
func (c *conn) cluster(context.Context, []string) error { return errNoCluster }

// subscribe is SUBSCRIBE __Booksleeve_MasterChanged. No message ever follows. Other channels are refused, because
// their subscribers would wait in vain.
func (c *conn) subscribe(_ context.Context, args []string) error {
	if len(args) != 1 || args[0] != masterChangedChannel {
		return unknownCommand(c.command.name)
	}
	c.subscribed = true
	c.out.Push(3)
	c.out.Bulk("subscribe")
	c.out.Bulk(masterChangedChannel)
	c.out.Int(1)
	return nil
}
