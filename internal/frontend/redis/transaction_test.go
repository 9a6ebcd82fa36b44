package redis

import (
	"strings"
	"testing"
)

// Rule R20, for the refusals that Redis does not have. test/redis compares all else with a real server.
func TestRefusalFailsTheTransaction(t *testing.T) {
	inBubble(t, options{credentials: true}, func(_ *testing.T, n *node) {
		c := n.login("bob")
		n.engine.hold()
		c.do("WATCH job/1", "-LOADING ...")
		n.engine.release()
		c.do("SET job/1 v NX", "+OK")
		c.send("MULTI", "DEL job/1", "EXEC")
		c.want("+OK", "+QUEUED", "-EXECABORT ...")

		c.do("MULTI", "+OK")
		c.do("GET "+strings.Repeat("k", maxCommand), "-"+string(errTooLarge))
		c.send("DEL job/1", "EXEC")
		c.want("+QUEUED", "-EXECABORT ...")

		c.send("MULTI", "DEL job/1 other", "EXEC")
		c.want("+OK", "+QUEUED", "-NOPERM ...")

		alice := n.login("alice")
		alice.send("WATCH job/1", "MULTI", "DEL job/1", "EXEC")
		alice.want("+OK", "+OK", "+QUEUED", "*1", ":0")
		c.do("EXISTS job/1", ":1")
	})
}
