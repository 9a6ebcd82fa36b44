package contract

import (
	"bufio"
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// callRedis sends a command, and checks that the whole reply matches want. Redis commands are not idempotent, so a
// script uses a single connection and never retries.
func (in *interpreter) callRedis(ctx context.Context, args []string, want string) {
	if in.redis == nil {
		eventually(ctx, func() bool { return in.dialRedis(ctx) })
	}
	fmt.Fprintf(in.redis, "*%d\r\n", len(args))
	for _, arg := range args {
		fmt.Fprintf(in.redis, "$%d\r\n%s\r\n", len(arg), arg)
	}
	assume(in.redis.Flush() == nil)
	reply := readReply(in.redis.Reader)
	assume(!strings.Contains(reply, "LOADING "))
	if !must(regexp.MatchString("^(?:"+want+")$", reply)) {
		panic(fmt.Errorf("want %s, got %s", want, reply))
	}
}

// dialRedis tries to open a connection that lasts until ctx is done.
func (in *interpreter) dialRedis(ctx context.Context) bool {
	conn, err := in.worker.DialRedis(ctx)
	if err != nil {
		return false
	}
	in.redis = bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
	in.running.Go(func() {
		<-ctx.Done()
		_ = conn.Close()
	})
	return true
}

// readReply returns a RESP2 reply as text, with commas between the elements of an array. Strings must be single lines.
func readReply(r *bufio.Reader) string {
	readLine := func() string {
		line, err := r.ReadString('\n')
		assume(err == nil)
		return strings.TrimSpace(line)
	}
	switch line := readLine(); {
	case line == "$-1", line == "*-1":
		return "nil"
	case line[0] == '$':
		return readLine()
	case line[0] == '*':
		elements := make([]string, must(strconv.Atoi(line[1:])))
		for i := range elements {
			elements[i] = readReply(r)
		}
		return strings.Join(elements, ",")
	default:
		return line[1:]
	}
}
