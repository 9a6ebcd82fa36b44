package drill

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/pty"
	"coordd.dev/test/daemons"
)

// A program is a client process that runs long-running calls, and exits if one of them returns. It prints these lines:
//
//	NAME VALUE          for each job or change that the call NAME receives
//	NAME holds TOKEN    repeatedly, while it holds the object NAME below its prefix
//	NAME lost           when it loses that hold; coordctl prints its own message instead
//	usage TASKS BYTES   on SIGWINCH
//	ping RESULT         on SIGUSR2, except for coordctl
//
// If DRILL_LOCKS is set, a library program also holds "lock", and prints "lock lost ERROR" if it loses it. Meanwhile
// it waits for the lock app/queue, and prints "granted TOKEN" when its turn comes.
type program struct {
	daemons.Process
	role
	t      *testing.T
	offset int               // where the unchecked output starts
	tokens map[string]uint64 // the latest fencing token of each hold
}

// A role describes what a program does.
type role struct {
	library bool     // it is not coordctl
	oneShot bool     // it exits with exitLost after a loss, and relies on a service manager to restart it
	holds   []string // the names of its holds
	queues  []string // channels from which it receives a job in each round
	prints  []string // patterns that it prints in each round; ROUND stands for the name of the round
}

const exitLost = 79

// startPrograms starts all programs as a principal. If cluster is not empty, they are pinned to it.
func (s *site) startPrograms(principal, cluster string) (programs []*program) {
	start := func(name, endpoint string, r role, command ...string) {
		programs = append(programs, s.startProgram(principal+"-"+name, s.environment(principal, endpoint, cluster), r, command...))
	}
	r := role{
		library: true, holds: []string{"leader", "job"}, queues: []string{"work", "deliveries"},
		prints: []string{"^standby elected", "^observe .*ROUND", "^owners .*ROUND", "^watch .*ROUND"},
	}
	start("threads", s.httpAddr, r, "python3", "-B", "testdata/threads.py", "PREFIX")
	start("asyncio", s.httpAddr, r, "python3", "-B", "testdata/tasks.py", "PREFIX")
	start("typescript", s.httpAddr, r, "node", "--expose-gc", "testdata/app.mjs", "PREFIX")
	r.holds, r.queues = append(r.holds, "shard"), append(r.queues, "all")
	start("go", s.grpcAddrs, r, daemons.BuildForTest(s.t, "coordd.dev/test/drill/testdata/app"), "PREFIX")
	for _, c := range coordctlCommands() {
		command := append([]string{s.coordctl}, strings.Fields(c.args)...)
		for _, name := range c.holds {
			command = append(command, "--ttl", leaseTTL.String(), "--", "sh", "-c", holdScript(name))
		}
		start(c.name, s.grpcAddrs, c.role, command...)
	}
	return programs
}

func (s *site) startProgram(name string, env []string, r role, command ...string) *program {
	p := &program{t: s.t, role: r, tokens: map[string]uint64{}}
	p.Name, p.Binary, p.LogFile = name, command[0], s.path(name+".log")
	p.Env = slices.Concat(env, s.clientEnv, []string{"PYTHONPATH=../../clients/python/src", "TERM=xterm"})
	for _, arg := range command[1:] {
		p.Args = append(p.Args, strings.ReplaceAll(arg, "PREFIX", p.prefix()))
	}
	if p.Args[0] == "top" {
		p.Launch = p.launchInTerminal
	}
	s.t.Cleanup(func() { _ = p.Kill() }) // it might have exited
	p.start()
	return p
}

func holdScript(name string) string {
	return "while echo " + name + " holds $COORD_FENCING_TOKEN; do sleep 1; done"
}

type coordctlCommand struct {
	name, args string
	role
}

func coordctlCommands() []coordctlCommand {
	const recv = "recv --follow --capacity 100 --codec json "
	observer := role{prints: []string{"ROUND"}}
	return []coordctlCommand{
		{"lock", "lock PREFIX/lock", role{holds: []string{"lock"}, oneShot: true}},
		{"elect", "elect PREFIX/leader", role{holds: []string{"leader"}, oneShot: true}},
		{"shards", "shards --count 1 PREFIX/shard", role{holds: []string{"shard"}}},
		{"job", recv + "--ack PREFIX/job", role{holds: []string{"job"}}},
		{"work", recv + "--ack PREFIX/work -- printenv COORD_ELEMENT", role{queues: []string{"work"}}},
		{"recv", recv + "PREFIX/all", role{queues: []string{"all"}}},
		{"cron", "cron 2s PREFIX/cron -- echo ran", role{prints: []string{"^ran"}}},
		{"status", "status -w -o json", role{prints: []string{`"ready": ?true`}}},
		{"observe", "elect --observe app/primary", observer},
		{"owners", "shards --observe app/routes", observer},
		{"watch", "map watch --codec json app/config", observer},
		{"get", "get elections app/primary -w -o json", observer},
		{"describe", "describe election app/primary -w", observer},
		{"explain", "explain election app/primary -w", observer},
		{"top", "top --kind election app/primary*", observer},
	}
}

// launchInTerminal starts cmd on a pseudo-terminal whose output is appended to the log.
func (p *program) launchInTerminal(cmd *exec.Cmd) error {
	screen, tty := pty.Open(p.t)
	defer tty.Close()
	testenv.Must(p.t, unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 30, Col: 200}))
	recorder := exec.CommandContext(p.t.Context(), "cat")
	recorder.Stdin, recorder.Stdout = screen, cmd.Stdout
	testenv.Must(p.t, recorder.Start())
	p.t.Cleanup(func() { _ = recorder.Wait() }) // it fails when the terminal closes
	cmd.Stdin, cmd.Stdout = tty, tty
	return cmd.Start()
}

func (p *program) start() {
	testenv.Must(p.t, p.Start())
	if len(p.prints) > 0 {
		p.await(".") // starting all programs at once would overload a small machine
	}
}

func (p *program) prefix() string { return "app/" + p.Name }

// output returns what the program has printed since the last call to skipOutput.
func (p *program) output() string { return readLog(p.t, &p.Process)[p.offset:] }

func (p *program) skipOutput() { p.offset += len(p.output()) }

func (p *program) await(pattern string) []string {
	p.t.Helper()
	return awaitOutput(p.t, &p.Process, p.offset, pattern)
}

// awaitLoss waits until the program has reported the loss of all its holds.
func (p *program) awaitLoss() {
	for _, name := range p.holds {
		if p.library {
			p.await("^" + name + " lost")
		} else {
			p.await("^coordctl: .*lost")
		}
	}
	if p.oneShot {
		ctx, cancel := context.WithTimeout(p.t.Context(), testenv.Patience)
		defer cancel()
		if code, err := p.AwaitExit(ctx); code != exitLost {
			p.t.Fatalf("%s exited with %d (%v), want %d", p.Name, code, err, exitLost)
		}
	}
}

// checkHolds checks that the program has all its holds: the same ones as before if kept is true, and otherwise new ones.
func (p *program) checkHolds(kept bool) {
	for _, name := range p.holds {
		previous := p.tokens[name]
		testenv.Eventually(p.t, func() (err error) {
			p.tokens[name], err = strconv.ParseUint(p.await(`(?s).*^` + name + ` holds (\d+)\n`)[1], 10, 64) // the last such line
			if !kept && p.tokens[name] <= previous {
				return fmt.Errorf("%s holds %s with token %d, want more than %d", p.Name, name, p.tokens[name], previous)
			}
			return err
		})
		if kept && p.tokens[name] != previous {
			p.t.Fatalf("%s did not keep %s: its token changed from %d to %d", p.Name, name, previous, p.tokens[name])
		}
	}
}

func readLog(t *testing.T, p *daemons.Process) string {
	data, err := os.ReadFile(p.LogFile)
	testenv.Must(t, err)
	return string(data)
}

// awaitOutput waits until the log of a process matches pattern after offset, and returns the submatches.
func awaitOutput(t *testing.T, p *daemons.Process, offset int, pattern string) (match []string) {
	t.Helper()
	re := regexp.MustCompile("(?m)" + pattern)
	testenv.Eventually(t, func() error {
		exited := p.PID() == 0
		if match = re.FindStringSubmatch(readLog(t, p)[offset:]); match != nil {
			return nil
		}
		if exited {
			t.Fatalf("%s exited without printing %q", p.Name, pattern)
		}
		return fmt.Errorf("%s has not printed %q", p.Name, pattern)
	})
	return match
}
