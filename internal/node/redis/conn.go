package redis

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/node/redis/resp"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/telemetry"
)

// Limits of a connection.
const (
	// maxCommand is the size of a command, and of the input that may wait behind it. It is enough for a
	// script with as many keys as an op can have.
	maxCommand = 64 << 10

	// These apply until a connection is authenticated.
	maxGreeting = 9 << 10 // fits a HELLO with the largest token, a user and a client name
	authTimeout = 30 * time.Second

	flushSize    = 16 << 10               // of replies that are sent although more commands wait
	writeTimeout = 10 * time.Second       // for a client that does not read its replies
	lingerTime   = time.Second            // for a client to read the last reply and to close
	resetTime    = 100 * time.Millisecond // for the host of a client that has left to reset the connection
)

// These end a connection after the replies so far.
var (
	errQuit = errors.New("the client sent QUIT")
	errHTTP = errors.New("the client sent an HTTP request")
)

// A conn is the connection of one client. Only the goroutine of serve changes its plain fields.
type conn struct {
	port   *Port
	raw    net.Conn
	stream net.Conn // raw, or TLS on top of it
	client *keys.Client

	in       *input
	commands *resp.Reader
	limit    int // size of a command
	out      resp.Writer
	writeErr error // once it is set, replies are dropped

	mayHaveLeft atomic.Bool // the client has closed its sending side, and perhaps the whole connection
	dismissed   atomic.Bool // no further command is executed

	tx    *transaction // nil unless MULTI has begun one
	watch *watch       // nil without WATCH

	command *command // that is being executed
	refused bool     // its op has changed no key

	id             int64
	opened         time.Time
	database       int64
	name           string
	library        string
	libraryVersion string
	subscribed     bool
}

func newConn(p *Port, raw, stream net.Conn, state *tls.ConnectionState) *conn {
	c := &conn{
		port: p, raw: raw, stream: stream, client: p.cfg.Keys.Connect(raw.RemoteAddr().String(), state),
		limit: maxCommand, id: p.lastID.Add(1), opened: time.Now(),
	}
	if p.cfg.Credentials && c.client.Principal() == "" {
		c.limit = maxGreeting
		_ = stream.SetReadDeadline(c.opened.Add(authTimeout)) // fails only if the connection is closed
	}
	c.in = newInput(c.limit, func() { _ = c.flush() }) // a failed write ends the input too
	c.commands = resp.NewReader(c.in)
	return c
}

// liftLimits ends the limits of a connection that is not authenticated.
func (c *conn) liftLimits() {
	c.limit = maxCommand
	c.in.setLimit(maxCommand)
	_ = c.stream.SetReadDeadline(time.Time{}) // fails only if the connection is closed
}

// serve executes commands until the connection or the port ends.
func (c *conn) serve() {
	connected, disconnect := context.WithCancel(c.port.closing)
	defer disconnect()
	var reading sync.WaitGroup
	reading.Go(func() {
		if errors.Is(c.in.fill(c.stream), io.EOF) {
			c.mayHaveLeft.Store(true)
		} else {
			disconnect()
		}
	})
	c.port.conns.add(c)
	defer c.port.conns.remove(c)
	defer context.AfterFunc(c.port.stopping, c.in.close)()
	defer context.AfterFunc(c.port.closing, func() { _ = c.raw.Close() })()

	var err error
	for err == nil && c.port.stopping.Err() == nil && !c.dismissed.Load() {
		err = c.serveCommand(connected)
	}
	c.in.close()
	idle := (err == nil || errors.Is(err, errInputClosed)) && c.in.buffered()+c.commands.Buffered() == 0
	if c.flush() == nil && c.closeWrite() == nil && !idle {
		// If the client is still sending, Close resets the connection, and that can destroy the last replies.
		_ = c.stream.SetReadDeadline(time.Now().Add(lingerTime))
		reading.Wait()
	}
	_ = c.raw.Close()
	reading.Wait()
}

// dismiss ends the connection after the command that is under way. Any goroutine may call it.
func (c *conn) dismiss() {
	c.dismissed.Store(true)
	c.in.close()
}

// closeWrite tells the client that no more replies will come.
func (c *conn) closeWrite() error {
	if half, ok := c.stream.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// serveCommand reads one command and answers it. An error ends the connection.
func (c *conn) serveCommand(ctx context.Context) error {
	args, err := c.commands.Read(c.limit)
	if err != nil {
		return c.refuseInput(err)
	}
	start := time.Now()
	c.command, c.refused = c.port.commands.find(args[0]), false
	err = c.dispatch(ctx, args)
	result := telemetry.RedisOK
	if c.refused {
		result = telemetry.RedisRefused
	}
	if err != nil {
		result, err = c.answerError(err)
	}
	c.port.metrics.RecordCommand(c.command.metric, result, time.Since(start))
	if len(c.out.Bytes()) >= flushSize {
		_ = c.flush() // the commands that have arrived are executed in any case
	}
	return err
}

// refuseInput answers input that is no command. It returns nil if the next command can be read.
func (c *conn) refuseInput(err error) error {
	if errors.Is(err, resp.ErrTooLarge) {
		c.failTransaction()
		c.port.metrics.Refusals.Add(telemetry.LimitSize, 1)
		if c.limit == maxGreeting {
			c.out.Error(string(errNoAuth))
		} else {
			c.out.Error(string(errTooLarge))
		}
		return nil
	}
	if fault, ok := errors.AsType[resp.ProtocolError](err); ok {
		c.out.Error("ERR " + fault.Error())
	}
	return err
}

// dispatch runs a command, or queues it in a transaction.
func (c *conn) dispatch(ctx context.Context, args []string) error {
	cmd := c.command
	switch err := c.checkCommand(args); {
	case err != nil && cmd.name == "EXEC":
		c.tx, c.watch = nil, nil
		return err
	case err != nil:
		c.failTransaction()
		return err
	case c.tx != nil && cmd.access != transacts && cmd.name != "QUIT":
		return c.enqueue(args[1:])
	}
	return cmd.run(c, ctx, args[1:])
}

// checkCommand makes the checks that all commands share, in the order of Redis.
func (c *conn) checkCommand(args []string) error {
	cmd := c.command
	switch {
	case cmd.run == nil && (strings.EqualFold(args[0], "POST") || strings.EqualFold(args[0], "Host:")):
		c.port.warnOfHTTP(c.raw.RemoteAddr())
		return errHTTP
	case cmd.run == nil:
		return unknownCommand(args[0])
	case len(args) < -cmd.arity, cmd.arity > 0 && len(args) != cmd.arity:
		return wrongArity(cmd.name)
	case cmd.access != anybody:
		return c.client.CheckAuthenticated(cmd.name)
	}
	return nil
}

// flush sends the replies so far.
func (c *conn) flush() error {
	c.write(c.out.Bytes())
	c.out.Reset()
	return c.writeErr
}

// flushGrant is flush for a reply that grants a lock. It fails if the client has left (rule R6).
//
// A client that has left looks like one that has only closed its sending side, until its host answers some data with
// a reset. A reset after the whole reply would prove nothing, so the first byte goes ahead alone.
func (c *conn) flushGrant() error {
	if !c.mayHaveLeft.Swap(false) {
		return c.flush()
	}
	reply := c.out.Bytes()
	if c.write(reply[:1]); c.writeErr == nil {
		time.Sleep(resetTime)
	}
	c.write(reply[1:])
	c.out.Reset()
	return c.writeErr
}

// write sends data. After a failure it closes the connection, and drops all further data.
func (c *conn) write(data []byte) {
	if len(data) == 0 || c.writeErr != nil {
		return
	}
	_ = c.stream.SetWriteDeadline(time.Now().Add(writeTimeout)) // if it fails, so does Write
	if _, err := c.stream.Write(data); err != nil {
		c.writeErr = fmt.Errorf("write reply: %w", err)
		_ = c.raw.Close()
		c.in.close()
	}
}
