package coordtest_test

import (
	"bufio"
	"fmt"
	"testing"

	"coordd.dev/coordtest"
)

// Use DialRedis in your Redis library's custom dialer, such as Options.Dialer in go-redis. This
// example speaks the Redis protocol directly.
func ExampleNode_DialRedis() {
	_ = func(t *testing.T) { // your test
		conn, err := coordtest.New(t).Node(0).DialRedis(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(conn, "SET disk me NX EX 60\r\n")
		if reply, err := bufio.NewReader(conn).ReadString('\n'); reply != "+OK\r\n" {
			t.Fatal("the lock was not taken:", reply, err)
		}
	}
}
