package monitoring

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// alarms returns the lines of a log that have the level WARN or ERROR, or are no JSON.
func alarms(log string) (lines []string) {
	scanner := bufio.NewScanner(strings.NewReader(log))
	for scanner.Scan() {
		var line struct{ Time, Level, Msg string }
		err := json.Unmarshal(scanner.Bytes(), &line)
		if err != nil || line.Time == "" || line.Msg == "" || line.Level != "INFO" && line.Level != "DEBUG" {
			lines = append(lines, scanner.Text())
		}
	}
	return lines
}

func TestAlarms(t *testing.T) {
	const info = `{"time":"t","level":"INFO","msg":"m"}`
	warning, fault, text := strings.Replace(info, "INFO", "WARN", 1), strings.Replace(info, "INFO", "ERROR", 1), "panic: x"
	log := strings.Join([]string{info, warning, info, fault, text}, "\n")
	if got, want := alarms(log), []string{warning, fault, text}; !slices.Equal(got, want) {
		t.Errorf("the alarms are %q, want %q", got, want)
	}
}

// load takes and releases locks on each node until stop is called.
func load(ctx context.Context, t *testing.T, c *daemons.Cluster) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for i := range 4 {
		cl, err := client.Dial(ctx, c.Target())
		testenv.Must(t, err)
		running.Go(func() {
			defer cl.Close()
			for ctx.Err() == nil {
				err := cl.Mutex(fmt.Sprint(i/2)).Do(ctx, func(context.Context, client.Token) error { return nil })
				if err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// An orderly restart of all nodes under load logs neither errors nor warnings.
func TestRestartLogsNoAlarm(t *testing.T) {
	for _, engine := range []string{"raft", "etcd"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			c := newCluster(t, 3, "--engine", engine)
			testenv.Must(t, c.Start(ctx))
			stop := load(ctx, t, c)
			for _, n := range c.Nodes() {
				testenv.Must(t, n.Terminate())
				testenv.Must(t, n.Start())
				testenv.Must(t, n.AwaitReady(ctx))
			}
			stop()
			testenv.Must(t, c.Stop())
			for _, n := range c.Nodes() {
				for _, line := range alarms(read(t, n.LogFile)) {
					t.Errorf("%s logs: %s", n.Name, line)
				}
			}
		})
	}
}
