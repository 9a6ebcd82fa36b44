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

	"coordd.dev/internal/frontend/redis/resp"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/keys"
)

// Per-connection limits.
const (
	// maxCommand limits the size of a command, and also the input that can be buffered after it. It is large
	// enough for a script with keyop.MaxKeys keys.
	maxCommand = 64 << 10

	// These limits apply until a connection is authenticated.
	maxGreeting = 9 << 10 // fits a HELLO with the largest token, a user and a client name
	authTimeout = 30 * time.Second

	flushSize    = 16 << 10               // replies are flushed at this size, even if more commands are pending
	writeTimeout = 10 * time.Second       // limits how long a write may block if the client does not read
	lingerTime   = time.Second            // how long a client has to read the last reply and close the connection
	resetTime    = 100 * time.Millisecond // how long to wait for a TCP reset from a client that may have disconnected
)

// These errors close a connection after its pending replies have been sent.
var (
	errQuit = errors.New("the client sent QUIT")
	errHTTP = errors.New("the client sent an HTTP request")
)

// A conn is one client's connection. Its non-atomic fields are modified only by the goroutine that runs serve.
type conn struct {
	port   *Port
	raw    net.Conn
	stream net.Conn // the same as raw, or a TLS connection that wraps it
	client *keys.Client

	in       *input
	commands *resp.Reader
	limit    int // maximum size of a command
	out      resp.Writer
	writeErr error // once it is set, replies are dropped

	mayHaveLeft atomic.Bool // the client has closed its sending side, and perhaps the whole connection
	dismissed   atomic.Bool // no more commands will be executed

	tx    *transaction // nil outside MULTI
	watch *watch       // nil without WATCH

	command *command // the command being executed
	refused bool     // the current command's op did not change any key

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
	c.in = newInput(c.limit, func() { _ = c.flush() }) // a failed write also closes the input
	c.commands = resp.NewReader(c.in)
	return c
}

// liftLimits removes the stricter limits that apply before authentication.
func (c *conn) liftLimits() {
	c.limit = maxCommand
	c.in.setLimit(maxCommand)
	_ = c.stream.SetReadDeadline(time.Time{}) // fails only if the connection is closed
}

// serve executes commands until the connection closes or the port stops.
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

// dismiss closes the connection after the current command finishes. It may be called from any goroutine.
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

// serveCommand reads one command and replies to it. If it returns an error, the connection must be closed.
func (c *conn) serveCommand(ctx context.Context) error {
	args, err := c.commands.Read(c.limit)
	if err != nil {
		return c.rejectInput(err)
	}
	start := time.Now()
	c.command, c.refused = c.port.commands.find(args[0]), false
	err = c.dispatch(ctx, args)
	result := telemetry.RedisOK
	if c.refused {
		result = telemetry.RedisRefused
	}
	if err != nil {
		result, err = c.replyWithError(err)
	}
	c.port.metrics.RecordCommand(c.command.metric, result, time.Since(start))
	if len(c.out.Bytes()) >= flushSize {
		_ = c.flush() // commands that have arrived are executed even if the write fails
	}
	return err
}

// rejectInput replies to input that could not be read as a command. It returns nil if the next command can
// still be read.
func (c *conn) rejectInput(err error) error {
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

// checkCommand performs the checks that are common to all commands, in the same order as Redis.
func (c *conn) checkCommand(args []string) error {
	cmd := c.command
	switch {
	case cmd.run == nil && (strings.EqualFold(args[0], "POST") || strings.EqualFold(args[0], "Host:")):
		c.port.warnAboutHTTP(c.raw.RemoteAddr())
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

// flush sends the buffered replies.
func (c *conn) flush() error {
	c.write(c.out.Bytes())
	c.out.Reset()
	return c.writeErr
}

// flushGrant is like flush, but for a reply that grants a lock. It fails if the client has disconnected (rule R6).
//
// A closed connection looks the same as a half-closed one until the client's host responds to some data with a TCP
// reset. If the reset came after the whole reply was sent, it would be unclear whether the client had read the reply.
// If the client has closed its sending side, flushGrant therefore sends only one byte at first, and waits briefly for a
// reset.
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

// write sends data. If a write fails, it closes the connection and discards all further data.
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
