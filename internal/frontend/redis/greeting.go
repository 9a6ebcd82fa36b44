package redis

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"coordd.dev/internal/frontend/redis/resp"
)

const (
	// maxLabel is the maximum length in bytes of a connection's name, library name and library version. Longer values
	// are truncated.
	maxLabel = 256

	// masterChangedChannel is the channel to which StackExchange.Redis subscribes on connecting.
	masterChangedChannel = "__Booksleeve_MasterChanged"
)

// hello implements HELLO [2|3 [AUTH user password] [SETNAME name]].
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

// parseHelloOptions returns the user and password, or nil if there is no AUTH option. It also returns the
// connection's new name.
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

// auth implements AUTH [user] password (rule R12).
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

// quit implements QUIT.
func (c *conn) quit(context.Context, []string) error {
	c.out.Status("OK")
	return errQuit
}

// ping implements PING [message]. It fails while the node is unavailable (rule R19).
func (c *conn) ping(_ context.Context, args []string) error {
	c.client.ProbeLeader()
	switch err := c.port.unavailable(); {
	case len(args) > 1:
		return wrongArity(c.command.name)
	case err != nil:
		return err
	case c.subscribed && !c.out.RESP3: // a subscribed client expects the reply in pub/sub format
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

// echo implements ECHO message.
func (c *conn) echo(_ context.Context, args []string) error {
	c.out.Bulk(args[0])
	return nil
}

// selectDatabase implements SELECT n. There is no fixed number of databases, because a database is only a
// prefix for lock names.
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

// clientCommand implements CLIENT ID, INFO, GETNAME, SETNAME name, and SETINFO LIB-NAME|LIB-VER value.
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

// setLabel validates value and stores it in one of the fields that describe the connection. Error messages refer to the
// field by the name given in the what parameter.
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

// label truncates value to maxLabel bytes. It returns an error unless value is printable ASCII without spaces.
func label(what, value string) (string, error) {
	if strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", errorf("ERR %s cannot contain spaces, newlines or special characters.", what)
	}
	return strings.Clone(shorten(value, maxLabel)), nil
}

func (c *conn) describe() {
	c.client.Describe(c.name, strings.TrimSpace(c.library+" "+c.libraryVersion))
}

// wait implements WAIT replicas timeout. It returns immediately, because every acknowledged change is already
// committed.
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

// cluster implements CLUSTER. It always returns an error, which tells clients that this is a standalone server.
func (c *conn) cluster(context.Context, []string) error { return errNoCluster }

// subscribe implements SUBSCRIBE __Booksleeve_MasterChanged. No message is ever published. Other channels are
// rejected, because their subscribers would wait forever.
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
