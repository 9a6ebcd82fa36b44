package compat

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/test/daemons"
)

// fillKeys takes two locks as a Redis client does: one with a TTL, and one without.
func (a *api) fillKeys(n *daemons.Node) {
	a.wantReply(n, "+OK", "SET", "key", "owner", "NX", "EX", fmt.Sprint(forever.Seconds()))
	a.wantReply(n, "+OK", "SET", "lasting key", "owner", "NX")
}

// hasKeys reports whether the state has the locks of fillKeys.
func (s state) hasKeys() bool {
	return slices.ContainsFunc(s.Objects, func(d *coordv1.Description) bool { return d.GetName() == "key" })
}

// useKeys checks that the keys of fillKeys still exclude other clients, and have their values and TTLs.
func (a *api) useKeys(n *daemons.Node) {
	a.t.Helper()
	a.wantReply(n, ":-1", "TTL", "lasting key")
	a.wantReply(n, "$-1", "SET", "key", "other", "NX")
	a.wantReply(n, ":1", "PERSIST", "key") // 0 if it has no TTL
	a.wantReply(n, "+OK", "SET", "key", "owner", "IFEQ", "owner")
	a.wantReply(n, ":2", "DEL", "key", "lasting key")
}

// wantReply sends a command as the principal of a, and checks the first line of the reply.
func (a *api) wantReply(n *daemons.Node, reply string, command ...string) {
	a.t.Helper()
	commands := [][]string{command}
	if a.principal != "" {
		commands = [][]string{{"AUTH", a.principal}, command}
	}
	if got, err := pipeline(a.ctx, n.Redis, commands...); got != reply {
		a.t.Errorf("%s: %q, %v, want %q", command, got, err, reply)
	}
}

// pipeline sends commands on a new connection, and returns the first line of the last reply. The other replies must
// be single lines.
func pipeline(ctx context.Context, address string, commands ...[]string) (reply string, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var request []byte
	for _, command := range commands {
		request = fmt.Appendf(request, "*%d\r\n", len(command))
		for _, word := range command {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if _, err := conn.Write(request); err != nil {
		return "", err
	}
	replies := bufio.NewReader(conn)
	for range commands {
		if reply, err = replies.ReadString('\n'); err != nil {
			break
		}
	}
	return strings.TrimSpace(reply), err
}
