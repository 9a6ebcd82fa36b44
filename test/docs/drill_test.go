package docs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	drillRounds   = 20
	drillJobs     = 2_000
	drillReplicas = 3

	// The rounds in which the new release changes a setting.
	newRate, newLimit, newSchedule = 5, 10, 15
)

// resizeScript is the job handler for the shell workers. It uses the same limiter and semaphore as the
// Go workers.
const resizeScript = `#!/bin/sh -e
file=$(tr -d '"')
[ -z "$BROKEN" ] || { echo "$file" >>failed; exit 1; }
exec coordctl limit --rate "$RATE/s" --burst 10 api -- coordctl sem --limit "$SLOTS" gpus -- sh -c 'sleep 0.1; echo "$1" >>done' job "$file"
`

// A drill repeatedly redeploys the services from the manual.
type drill struct {
	*testing.T
	ctx         context.Context
	dir, target string
	stalled     *os.File // a pipe that is full, and never read
}

// A service is a program with several replicas.
type service struct {
	name     string
	command  func(round int) []string
	replicas [drillReplicas]*exec.Cmd
}

// Three services are redeployed 20 times under load, sometimes with new settings. In each round, one
// worker fails every job and some replicas log to a stalled pipe. Every job and cron tick must
// complete exactly once.
func TestDeploymentDrill(t *testing.T) {
	testenv.System(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*testLimit)
	defer cancel()
	d, services := newDrill(ctx, t)
	c, err := client.Dial(ctx, d.target, client.WithTTL(time.Hour))
	testenv.Must(d, err)
	defer c.Close()
	jobs := client.NewChan[string](c, "images", 100)
	var changing, changed time.Time // when the rollout of the new schedule started and finished
	for round := range drillRounds + 1 {
		d.storeSettings(round)
		if round == newSchedule {
			changing = time.Now()
		}
		var steps sync.WaitGroup
		for _, s := range services {
			steps.Go(func() { d.deploy(s, round) })
		}
		const each = drillJobs / drillRounds
		for n := round * each; n < min((round+1)*each, drillJobs); n++ {
			testenv.Must(d, jobs.SendContext(ctx, fmt.Sprint(n)))
			time.Sleep(20 * time.Millisecond) // spread the jobs over the round
		}
		if steps.Wait(); round == newSchedule {
			changed = time.Now()
		}
	}
	testenv.Eventually(t, func() error {
		if n, err := jobs.LenContext(ctx); n > 0 || err != nil {
			return fmt.Errorf("%d jobs are left: %w", n, err)
		}
		return nil
	})
	for _, s := range services {
		for i := range s.replicas {
			d.stop(s, i)
		}
	}
	d.checkJobs(client.NewChan[string](c, "images.dead", client.AnyCapacity).Len())
	d.checkTicks(changing, changed)
}

// newDrill starts three nodes, and copies the services from the manual.
func newDrill(ctx context.Context, t *testing.T) (*drill, []*service) {
	files, functions := goSamples(t)
	worker := buildProgram(ctx, t, map[string]string{
		"main.go":   files["main.go"],
		"resize.go": strings.Replace(read(t, "test/docs/testdata/drill.go.txt"), "\tSAMPLE\n", functions["docs/services.md 1"], 1),
	})
	d := &drill{T: t, ctx: ctx, dir: filepath.Dir(worker), target: daemons.StartForTest(t, 3).Target()}
	testenv.Must(d, os.WriteFile(filepath.Join(d.dir, "resize.sh"), []byte(resizeScript), 0o700))
	testenv.Must(d, os.WriteFile(filepath.Join(d.dir, "invoices.sh"), []byte("#!/bin/sh\nsleep 0.3; echo $COORD_TICK >>ticks\n"), 0o700))

	unread, stalled, err := os.Pipe()
	testenv.Must(d, err)
	t.Cleanup(func() { testenv.Must(d, errors.Join(stalled.Close(), unread.Close())) })
	testenv.Must(d, stalled.SetWriteDeadline(time.Now().Add(time.Second)))
	if _, err := stalled.Write(make([]byte, 4<<20)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the pipe is not full: %v", err)
	}
	d.stalled = stalled

	page := read(t, "docs/services.md")
	recv := regexp.MustCompile(`ExecStart=(.*)`).FindStringSubmatch(page)[1]
	cron := regexp.MustCompile(`command: \[(.*)\]`).FindStringSubmatch(page)[1]
	return d, []*service{
		{name: "go", command: func(int) []string { return []string{worker} }},
		{name: "recv", command: func(int) []string {
			return strings.Fields(strings.NewReplacer("/usr/bin/", "./", "/usr/local/bin/", "./").Replace(recv))
		}},
		{name: "cron", command: func(round int) []string {
			return strings.Split("./"+strings.Replace(cron, `"@hourly"`, since(round, newSchedule, "2s", "1s"), 1), ", ")
		}},
	}
}

// since returns the value of a setting in a round.
func since(round, change int, before, after string) string {
	if round < change {
		return before
	}
	return after
}

func (d *drill) environ(round int) []string {
	return append(os.Environ(), "PATH="+d.dir+":"+os.Getenv("PATH"), "COORD_ENDPOINTS="+d.target,
		"RATE="+since(round, newRate, "200", "300"), "SLOTS="+since(round, newLimit, "8", "12"))
}

// storeSettings follows the manual's procedure for changing a setting in a rolling release.
func (d *drill) storeSettings(round int) {
	cmd := exec.CommandContext(d.ctx, "sh", "-ec", `coordctl --timeout 1m limit --set --rate "$RATE/s" --burst 10 api; coordctl --timeout 1m sem --resize "$SLOTS" gpus`)
	cmd.Env = d.environ(round)
	if out, err := cmd.CombinedOutput(); err != nil {
		d.Fatalf("%v: %s", err, out)
	}
}

// deploy replaces the replicas of a service one after the other.
func (d *drill) deploy(s *service, round int) {
	log, err := os.OpenFile(filepath.Join(d.dir, "log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		d.Error(err)
		return
	}
	defer log.Close()
	for i := range s.replicas {
		d.stop(s, i)
		argv := s.command(round)
		cmd := exec.CommandContext(d.ctx, argv[0], argv[1:]...)
		cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = d.dir, d.environ(round), log, log
		if i == 0 {
			cmd.Stdout, cmd.Stderr = d.stalled, d.stalled
			if s.name == []string{"go", "recv"}[round%2] {
				cmd.Env = append(cmd.Env, "BROKEN=yes")
			}
		}
		if err := cmd.Start(); err != nil {
			d.Error(err)
			return
		}
		s.replicas[i] = cmd
		time.Sleep(400 * time.Millisecond) // a real rollout waits for each replica
	}
}

// stop sends SIGTERM to a replica, if it is running, and waits for it to exit.
func (d *drill) stop(s *service, i int) {
	cmd := s.replicas[i]
	if cmd == nil {
		return
	}
	s.replicas[i] = nil
	err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())
	status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus)
	if err != nil && status.ExitStatus() != 143 && status.Signal() != syscall.SIGTERM { // on a slow machine it may still be starting
		d.Errorf("replica %d of %s ended with %v", i, s.name, err)
	}
}

// lines returns how often each line occurs in a file, and the line count.
func (d *drill) lines(file string) (counts map[string]int, all int) {
	text, err := os.ReadFile(filepath.Join(d.dir, file))
	testenv.Must(d, err)
	counts = map[string]int{}
	for line := range strings.Lines(string(text)) {
		counts[strings.TrimSpace(line)]++
		all++
	}
	return counts, all
}

func (d *drill) checkJobs(dead int) {
	done, _ := d.lines("done")
	for n := range drillJobs {
		if times := done[fmt.Sprint(n)]; times != 1 {
			d.Errorf("job %d was completed %d times", n, times)
		}
	}
	log, err := os.ReadFile(filepath.Join(d.dir, "log"))
	testenv.Must(d, err)
	_, failed := d.lines("failed")
	inMidWork, followed := strings.Count(string(log), "to finish"), strings.Count(string(log), "settings differ")
	d.Logf("%d jobs, %d failed attempts, %d dead letters; coordctl logged %d stops in mid-work", len(done), failed, dead, inMidWork)
	if dead != 0 || failed == 0 || inMidWork == 0 || followed == 0 {
		d.Errorf("there must be no dead letter, but failures, stops in mid-work and a changed rate (%d):\n%s", followed, log)
	}
}

// checkTicks checks that the job ran every two seconds before the schedule changed, and every second
// afterwards.
func (d *drill) checkTicks(changing, changed time.Time) {
	ticks, all := d.lines("ticks")
	names := slices.Sorted(maps.Keys(ticks))
	first, err := time.Parse(time.RFC3339, names[0])
	testenv.Must(d, err)
	last, err := time.Parse(time.RFC3339, names[len(names)-1])
	testenv.Must(d, err)
	d.Logf("%d runs for %d ticks", all, len(ticks))
	if !first.Before(changing) || !last.After(changed) {
		d.Errorf("the ticks from %v to %v do not span the change at %v", first, last, changing)
	}
	var began bool // an odd tick has run since the old replicas ended, so the new schedule is in force
	for tick := first; !tick.After(last); tick = tick.Add(time.Second) {
		runs, even := ticks[tick.Format(time.RFC3339)], tick.Unix()%2 == 0
		began = began || !even && runs > 0 && tick.After(changed)
		if runs > 1 || runs == 0 && (even || began) || runs > 0 && !even && tick.Before(changing) {
			d.Errorf("tick %v was completed %d times", tick, runs)
		}
	}
	if !began {
		d.Error("the new schedule never began")
	}
}
