package redis

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/testenv"
)

// A pipeline that is much larger than the queue of input is answered in order.
func TestPipeline(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		c, padding := n.dial(), strings.Repeat("x", 2_000)
		var commands, replies []string
		for i := range 100 {
			value := fmt.Sprintf("%03d%s", i, padding)
			commands = append(commands, "SET k "+value+" NX", "SET k other NX", "INCR k", "GET k", "DELIFEQ k "+value)
			replies = append(replies, "+OK", "$-1", "-ERR unknown command...", "$2003", value, ":1")
		}
		go func() { _, _ = io.WriteString(c, encode(commands...)) }()
		c.want(replies...)
	})
}

func TestRepliesDoNotWaitForLaterCommands(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		c := n.dial()
		c.write("PING\r\n*2\r\n$4\r\nECHO\r\n$2\r\nh")
		c.want("+PONG")
		c.write("i\r\n")
		c.want("$2", "hi")

		n.engine.hold()
		c.send("PING", "SET k v NX")
		c.want("+PONG")
		n.engine.release()
		c.want("+OK")
	})
}

// Rule R6: a lock does not stay taken for a client that cannot learn of it.
func TestEndOfConnectionFreesKey(t *testing.T) {
	for name, end := range map[string]func(*client){
		"close": func(c *client) { _ = c.Close() },
		"close behind more commands": func(c *client) {
			c.write(strings.Repeat("PING\r\n", 5_000))
			_ = c.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{}, func(t *testing.T, n *node) {
				c, other := n.dial(), n.dial()
				other.do("SET first v NX", "+OK") // opens the session of the node, so that the next SET is proposed
				n.engine.hold()
				c.send("SET k v NX")
				synctest.Wait()
				end(c)
				n.engine.release()
				other.do("SET k w NX", "+OK")
			})
		})
	}
}

// TCP accepts one write for a client that has left, and fails only the next.
func TestResetAfterFirstWriteFreesKey(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		c := n.dial()
		n.engine.hold()
		c.send("SET k v NX")
		c.closeWrite()
		n.engine.release()
		_, err := c.Read(make([]byte, 100))
		testenv.Must(t, err, c.Close())
		time.Sleep(2 * resetTime)
		n.dial().do("EXISTS k", ":0")
	})
}

func TestCommandsBeforeTheEndAreExecuted(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		c, other := n.dial(), n.dial()
		c.send("SET a v NX", "SET b v NX", "SET c v NX")
		c.want("+OK", "+OK", "+OK")
		n.engine.hold()
		c.send("DEL a", "PEXPIRE b 5000", "PING", "SET d v NX", "DEL c")
		c.closeWrite()
		n.engine.release()
		c.want(":1", ":1", "+PONG", "+OK", ":1")
		c.wantEnd()
		other.do("MGET a c d", "*3", "$-1", "$-1", "$1", "v")

		// Locks are also freed for a client that does not wait for the replies.
		c = n.dial()
		n.engine.hold()
		c.send("DEL b", "DEL d")
		testenv.Must(t, c.Close())
		n.engine.release()
		other.do("EXISTS b d", ":0")
	})
}

func TestClientThatDoesNotRead(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		deaf, other := n.dial(), n.dial()
		deaf.send("SET k v NX")
		synctest.Wait()
		other.do("EXISTS k", ":1")

		start := time.Now()
		sent, err := io.WriteString(deaf, strings.Repeat("PING\r\n", 100_000))
		if most := maxCommand + readSize; err == nil || sent > most || time.Since(start) != writeTimeout {
			t.Errorf("the port took %d bytes, want at most %d; after %v: %v", sent, most, time.Since(start), err)
		}
		n.wantConnections(1)
		other.do("EXISTS k", ":0")
	})
}

func TestIdleConnectionStaysOpen(t *testing.T) {
	inBubble(t, options{}, func(_ *testing.T, n *node) {
		c := n.dial()
		time.Sleep(10 * authTimeout)
		c.do("PING", "+PONG")
	})
}

func TestLimitsKeepTheConnection(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		c, value := n.dial(), strings.Repeat("v", keyop.MaxValue)
		var longest []string
		for i := range keyop.MaxKeys {
			longest = append(longest, fmt.Sprintf("%0256d", i))
		}
		names := strings.Join(longest, " ")
		c.do("EVALSHA "+takeAllSHA1+" 100 "+names+" "+value+" 1000", ":100")
		c.do("DEL "+names, ":100")

		c.do("DEL k "+names, "-"+string(errTooManyKeys))
		c.do("SET k v"+value+" NX", "-"+string(errLongValue))
		c.do("DELIFEQ k v"+value, "-"+string(errLongValue))
		c.do("SET k "+strings.Repeat(value, 300)+" NX", "-"+string(errTooLarge))
		if got := n.count("coord.refusals", "coord.limit=size"); got != 4 {
			t.Errorf("%d refusals were counted, want 4", got)
		}
	})
}

// takeAllSHA1 is the script by which node-redlock 5 takes several keys.
const takeAllSHA1 = "96da70f7716f27d278a5218544df37fd8b0a5e4c"

func TestTextOfClientsInErrors(t *testing.T) {
	inBubble(t, options{}, func(_ *testing.T, n *node) {
		c := n.dial()
		c.do("a\r\n+OK\xff", "-ERR unknown command 'a  +OK?': coordd supports...")
		c.do(strings.Repeat("x", 1_000), "-ERR unknown command '"+strings.Repeat("x", maxQuoted)+"': coordd supports...")
		c.do("CLIENT SETNAME a\nb", "-ERR Client names cannot contain...")
		c.do("CLIENT SETNAME "+strings.Repeat("n", 1_000), "+OK")
		c.do("CLIENT GETNAME", "$256", strings.Repeat("n", maxLabel))
	})
}

// Rule R13: the body of a request from a web page is never executed.
func TestHTTPRequestsAreClosed(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		other := n.dial()
		other.do("SET k v NX", "+OK")
		c := n.dial()
		c.write("POST / HTTP/1.1\r\nContent-Length: 7\r\n\r\nDEL k\r\n")
		c.wantEnd()
		c = n.dial()
		c.write("PUT / HTTP/1.1\r\nhost: localhost\r\n\r\nDEL k\r\n")
		c.want("-ERR unknown command 'PUT'...")
		c.wantEnd()
		other.do("EXISTS k", ":1")
		if got := strings.Count(n.logged(), "that sent an HTTP request"); got != 1 {
			t.Errorf("the log has %d warnings, want 1", got)
		}
	})
}

func TestStop(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		idle, busy := n.dial(), n.dial()
		n.engine.hold()
		busy.send("SET k v NX", "PING")
		synctest.Wait()
		start, stopped := time.Now(), make(chan error)
		go func() { stopped <- n.port.Stop(context.Background()) }()
		idle.wantEnd()
		n.engine.release()
		busy.want("+OK")
		busy.wantEnd()
		testenv.Must(t, busy.Close(), <-stopped)
		if took := time.Since(start); took != 0 {
			t.Errorf("Stop took %v", took)
		}
	})
}

// A command whose outcome is not known when the port stops gets no reply, because an error would be wrong.
func TestStopDoesNotAnswerUnknownOutcome(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		c := n.dial()
		c.do("SET k v NX", "+OK")
		n.engine.hold()
		c.send("DEL k")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 2*stopGrace)
		defer cancel()
		if err := n.port.Stop(ctx); err == nil {
			t.Error("Stop did not report the command that still waits")
		}
		c.wantEnd()
	})
}

// Rule R5: if the cluster does not commit, the client gets no error that would say that nothing has happened.
func TestUnknownOutcomeClosesConnection(t *testing.T) {
	inBubble(t, options{}, func(t *testing.T, n *node) {
		c := n.dial()
		c.do("SET k v NX", "+OK")
		n.engine.hold()
		c.send("PING", "DEL k", "PING")
		c.want("+PONG")
		c.wantEnd()
		if got := n.count("coord.redis.command.duration", "coord.command=del,coord.result=unanswered"); got != 1 {
			t.Errorf("%d commands were counted as unanswered, want 1", got)
		}
	})
}

// Rule R5: an op that could not be sent has had no effect, and the client can try again.
func TestUnavailable(t *testing.T) {
	inBubble(t, options{}, func(_ *testing.T, n *node) {
		c := n.dial()
		n.engine.hold() // the node cannot even open its session
		c.do("SET k v NX", "-LOADING no leader; try again")
		n.engine.release()
		c.do("SET k w NX", "+OK")
	})
}

func TestCommandMetrics(t *testing.T) {
	inBubble(t, options{credentials: true}, func(t *testing.T, n *node) {
		c := n.login("bob")
		c.send("SET job/1 v NX", "set job/1 w nx", "SeT job/1 v", "SET other v NX", "GET job/2", "INCR job/1", "QUIT")
		c.want("+OK", "$-1", "-ERR...", "-NOPERM...", "$-1", "-ERR...", "+OK")
		for _, series := range []string{"auth ok", "set ok", "set refused", "set error", "set denied", "get ok", "other error", "quit ok"} {
			command, result, _ := strings.Cut(series, " ")
			if got := n.count("coord.redis.command.duration", "coord.command="+command+",coord.result="+result); got != 1 {
				t.Errorf("%s was counted %d times, want once", series, got)
			}
		}
		for _, cmd := range n.port.commands.all {
			if cmd.metric.String() != strings.ToLower(cmd.name) {
				t.Errorf("%s is counted as %v", cmd.name, cmd.metric)
			}
		}
	})
}
