package e2e

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// The leader is killed while coordctl sends batches. Each line must arrive once and in order.
func TestSendLinesAcrossFailover(t *testing.T) {
	t.Parallel()
	const lines = 4000
	padding := strings.Repeat("x", 1000) // so that coordctl cannot read half of the input ahead
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	leader, err := c.Leader(ctx)
	testenv.Must(t, err)
	sender := startClient(t, c, exec.CommandContext(ctx, coordctlBinary(t), "send", "--timeout", "60s", "--capacity", "65536", "jobs", "--lines"))
	for i := range lines {
		if i == lines/2 {
			testenv.Must(t, leader.Kill())
		}
		_, err := fmt.Fprintf(sender.In, "%d%s\n", i, padding)
		testenv.Must(t, err)
	}
	testenv.Must(t, sender.Close())

	jobs := client.NewChan[[]byte](dial(ctx, t, c), "jobs", client.AnyCapacity, client.WithCodec(client.Raw()))
	if n := jobs.Len(); n != lines {
		t.Fatalf("the channel has %d elements, want %d", n, lines)
	}
	tokens := make([]client.Token, lines) // they reveal the order of concurrent deliveries
	var receivers errgroup.Group
	receivers.SetLimit(200)
	for range lines {
		receivers.Go(func() error {
			job, err := jobs.RecvAck(ctx)
			if err != nil {
				return err
			}
			i, err := strconv.Atoi(strings.TrimSuffix(string(job.Value), padding))
			if err != nil {
				return err
			}
			tokens[i] = job.Token()
			return job.Ack(ctx)
		})
	}
	testenv.Must(t, receivers.Wait())
	var last client.Token
	for i, token := range tokens {
		if token <= last {
			t.Fatalf("line %d is missing or out of order", i+1)
		}
		last = token
	}
}
