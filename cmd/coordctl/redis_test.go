package main

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"coordd.dev/coordtest"
)

// redisCommand returns a command for scripts:
//
//	redis ARGUMENT...   sends a command as the Redis client "billing", and prints the reply to stdout
func redisCommand(t *testing.T, cluster *coordtest.Cluster) func(*testscript.TestScript, bool, []string) {
	t.Helper()
	return func(ts *testscript.TestScript, _ bool, args []string) {
		conn, err := cluster.Node(0).DialRedis(t.Context())
		ts.Check(err)
		defer conn.Close()
		in := bufio.NewReader(conn)
		do := func(command string) string {
			_, err := fmt.Fprintf(conn, "%s\r\n", command)
			ts.Check(err)
			reply, err := in.ReadString('\n')
			ts.Check(err)
			if reply[0] != '+' && reply[0] != ':' {
				ts.Fatalf("%s: got %q, want a status or a number", command, reply)
			}
			return strings.TrimSpace(reply[1:])
		}
		do("CLIENT SETNAME billing")
		do("CLIENT SETINFO LIB-NAME go-redis")
		fmt.Fprintln(ts.Stdout(), do(strings.Join(args, " ")))
	}
}
