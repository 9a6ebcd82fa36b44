package clients_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/testenv"
)

// An object is a JSON object: a command, a result, or a body.
type object = map[string]any

// A language is a way to start a driver.
type language struct {
	name    string
	command string       // for the shell, in the root of the repository
	missing func() error // nil if the driver can run
}

const python = "env PYTHONPATH=clients/python/src python3"

// starting has a token for each driver that has not written its first result. Interpreters need much processor time to start,
// which the drivers that hold leases would lack if all started at once.
var starting = make(chan struct{}, 2)

var (
	missingPython = probe(python+" -c 'import coordd'", "install Python 3.15 or later")
	missingNode   = probe("node --version && test -f clients/typescript/dist/index.js",
		"install Node.js 26 and npm, and run make test-clients")

	pythonSync = language{"python", python + " test/clients/testdata/driver_sync.py", missingPython}
	typeScript = language{"typescript", "node test/clients/testdata/driver.mjs", missingNode}
)

func languages() []language {
	if *otherDriver != "" {
		return []language{{"driver", *otherDriver, func() error { return nil }}}
	}
	return []language{
		pythonSync,
		{"asyncio", python + " test/clients/testdata/driver_async.py", missingPython},
		typeScript,
	}
}

// probe returns a function that runs a shell command once, and reports whether it failed.
func probe(command, advice string) func() error {
	return sync.OnceValue(func() error {
		cmd := exec.Command("sh", "-c", command)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w; %s\n%s", command, err, advice, out)
		}
		return nil
	})
}

// need skips the test, or fails it if CI is set, unless the driver can run.
func (l language) need(t *testing.T) {
	t.Helper()
	testenv.System(t)
	if err := l.missing(); err != nil {
		testenv.Missing(t, "%v", err)
	}
}

// forEachLanguage runs a parallel subtest for each language.
func forEachLanguage(t *testing.T, test func(*testing.T, language)) {
	for _, l := range languages() {
		t.Run(l.name, func(t *testing.T) {
			l.need(t)
			t.Parallel()
			test(t, l)
		})
	}
}

// installedLanguages returns the languages whose drivers can run. Each one that is missing is a skipped subtest.
func installedLanguages(t *testing.T) (installed []language) {
	for _, l := range languages() {
		if l.missing() == nil {
			installed = append(installed, l)
		} else {
			t.Run(l.name, l.need)
		}
	}
	if len(installed) == 0 {
		t.SkipNow()
	}
	return installed
}

// A result is a line that a driver has written.
type result struct {
	fields object
	at     time.Time
}

func (r result) String() string { return encode(r.fields) }

func (r result) outcome() string { return fmt.Sprint(r.fields["result"]) }

// number returns a numeric field, or 0 if the result lacks it.
func (r result) number(field string) int {
	n, _ := r.fields[field].(float64)
	return int(n)
}

func (r result) token() uint64 {
	token, _ := strconv.ParseUint(fmt.Sprint(r.fields["token"]), 10, 64) // 0 is less than any token
	return token
}

func encode(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // all values are made of JSON's types
	}
	return string(text)
}

var errEnded = errors.New("the driver has ended")

// A driver is a process that speaks the protocol in doc.go. Goroutines may use send, next and call at the same time.
type driver struct {
	t       *testing.T
	ctx     context.Context // ends with the output of the process
	name    string
	cmd     *exec.Cmd
	in      io.Writer
	results inbox[result]
	stderr  testenv.Log
	wait    func() error // waits until the process has exited and its output has been read
}

// start starts a driver, which is killed at the end of the test. Of the variables COORD_*, it sees only those in env.
func (l language) start(ctx context.Context, t *testing.T, env ...string) *driver {
	t.Helper()
	cmd := exec.Command("sh", "-c", l.command)
	d := &driver{t: t, name: l.name, cmd: cmd}
	cmd.Dir, cmd.Stderr = root, io.MultiWriter(t.Output(), &d.stderr)
	cmd.Env = append(slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "COORD_") }), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that signals reach the children of the shell
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	testenv.Must(t, errors.Join(errIn, errOut))
	starting <- struct{}{}
	started := sync.OnceFunc(func() { <-starting })
	t.Cleanup(started)
	testenv.Must(t, cmd.Start())

	ctx, cancel := context.WithCancelCause(ctx)
	d.ctx, d.in = ctx, in
	var reader sync.WaitGroup
	reader.Go(func() { cancel(d.read(out, started)) })
	d.wait = sync.OnceValue(func() error {
		reader.Wait()
		return cmd.Wait()
	})
	t.Cleanup(func() {
		if !d.exited() {
			_ = d.signal(syscall.SIGKILL) // it may be exiting
		}
		_ = d.wait() // it reports the signal
	})
	return d
}

func (d *driver) read(out io.Reader, started func()) error {
	for lines := bufio.NewScanner(out); lines.Scan(); {
		started()
		r := result{at: time.Now()}
		if err := json.Unmarshal(lines.Bytes(), &r.fields); err != nil {
			return fmt.Errorf("the driver wrote %q: %w", lines.Text(), err)
		}
		d.results.add(r)
	}
	return errEnded
}

// exited reports whether the process has closed its output.
func (d *driver) exited() bool { return errors.Is(context.Cause(d.ctx), errEnded) }

func (d *driver) signal(s syscall.Signal) error { return syscall.Kill(-d.cmd.Process.Pid, s) }

func (d *driver) send(command object) error {
	_, err := io.WriteString(d.in, encode(command)+"\n")
	return err
}

// next waits for the next result of a command.
func (d *driver) next(id any) (result, error) {
	return d.results.take(d.ctx, func(r result) bool { return r.fields["id"] == id })
}

// await returns an error unless the next result of a command is the wanted one.
func (d *driver) await(id any, want string) (result, error) {
	r, err := d.next(id)
	if err != nil {
		return r, fmt.Errorf("%s: wait for the result %s of %v: %w", d.name, want, id, err)
	}
	if r.fields["result"] != want {
		return r, fmt.Errorf("%s: got %v, want the result %s", d.name, r, want)
	}
	return r, nil
}

// call sends a command and awaits its result.
func (d *driver) call(command object, want string) (result, error) {
	if err := d.send(command); err != nil {
		return result{}, fmt.Errorf("%s: send %v: %w", d.name, command, err)
	}
	return d.await(command["id"], want)
}

// must is call for the goroutine of the test.
func (d *driver) must(command object, want string) result {
	d.t.Helper()
	r, err := d.call(command, want)
	testenv.Must(d.t, err)
	return r
}

// expect is await for the goroutine of the test.
func (d *driver) expect(id, want string) result {
	d.t.Helper()
	r, err := d.await(id, want)
	testenv.Must(d.t, err)
	return r
}

// connect starts a driver with a client, which finds the endpoints in its environment.
func (l language) connect(ctx context.Context, t *testing.T, endpoints string, settings object, env ...string) *driver {
	t.Helper()
	d := l.start(ctx, t, append(env, "COORD_ENDPOINTS="+endpoints)...)
	d.must(merge(settings, object{"do": "client", "id": "client"}), "ok")
	return d
}

// The following commands have the name of their object as id.

func lock(name string) object    { return object{"do": "lock", "id": name, "name": name} }
func release(name string) object { return object{"do": "release", "id": name} }
func ask(name string) object     { return object{"do": "check", "id": "check " + name, "hold": name} }

func put(name string, value any) object {
	return object{"do": "put", "id": name, "name": name, "value": value}
}
