package redis

import (
	"bufio"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

// Whatever a client sends, the port answers with whole replies, ends the connection after the client has, and
// goes on serving others.
func FuzzConnection(f *testing.F) {
	for _, seed := range []string{
		"HELLO 3 SETNAME n\nCLIENT SETINFO LIB-NAME l\nCLIENT INFO\nINFO server\nCOMMAND DOCS get x\nCOMMAND INFO set x\n",
		"SET k v NX GET PX 5\nSET k w IFEQ v EXAT 1\nPEXPIRE k -1 LT\nMGET k k\nDELEX k IFEQ v\nTTL k\nCOORD.TOKEN k v\n",
		encode("SELECT 1", "EVALSHA "+takeAllSHA1+" 2 k k v 10", "SCRIPT LOAD x", "WAIT 1 0", "SUBSCRIBE "+masterChangedChannel, "PING"),
		"MULTI\nSETNX k v\nEXPIRE k 9\nEXEC\nWATCH k\nMULTI\nDEL k\nEXEC\nMULTI\nGET " + tieBreakerKey + "\nEXEC\nDISCARD\n",
		"\"\n",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		inBubble(t, options{}, func(t *testing.T, n *node) {
			conn := n.dialDuplex()
			var sending sync.WaitGroup
			defer sending.Wait()
			sending.Go(func() {
				_, _ = io.WriteString(conn, input)
				time.Sleep(time.Second) // in virtual time, so that all commands are executed
				_ = conn.CloseWrite()
			})
			for in := bufio.NewReader(conn); ; skipReply(t, in) {
				if _, err := in.Peek(1); err != nil {
					break
				}
			}
			n.dial().do("PING", "+PONG")
		})
	})
}

// skipReply reads one reply, and fails the test if it is not RESP.
func skipReply(t *testing.T, in *bufio.Reader) {
	line, err := in.ReadString('\n')
	testenv.Must(t, err)
	body, ok := strings.CutSuffix(line[1:], "\r\n")
	n, notNumber := strconv.Atoi(body)
	switch kind := line[:1]; {
	case !ok || strings.Contains(body, "\r"):
		t.Fatalf("the line %q has the wrong end", line)
	case strings.Contains("+-_", kind), kind == "$" && n == -1, kind == ":" && notNumber == nil:
	case strings.Contains("$=", kind) && notNumber == nil:
		_, err := in.Discard(n + 2)
		testenv.Must(t, err)
	case strings.Contains("*~>%", kind) && notNumber == nil:
		if kind == "%" {
			n *= 2
		}
		for range n {
			skipReply(t, in)
		}
	default:
		t.Fatalf("the line %q begins no reply", line)
	}
}
