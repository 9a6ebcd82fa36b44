package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
)

// A fixture holds the state for checking one recipe in one language. All checks for a language share a
// node.
type fixture struct {
	*testing.T
	ctx      context.Context
	endpoint string
	other    *client.Client // competes with the recipe, under the name "other"
	command  []string       // runs the recipe whose name is appended
}

// lock takes a lock for the other client.
func (f *fixture) lock(name string) *client.Hold {
	f.Helper()
	hold, err := f.other.Mutex(name).LockContext(f.ctx)
	testenv.Must(f, err)
	return hold
}

func (f *fixture) describe(kind client.Kind, name string) *client.Description {
	f.Helper()
	d, err := f.other.Describe(f.ctx, kind, name)
	testenv.Must(f, err)
	return d
}

// revoke revokes the session of an object's holder. The object stays held until the holder has stopped its work.
func (f *fixture) revoke(kind client.Kind, name string) {
	f.Helper()
	session, err := strconv.ParseUint(string(f.describe(kind, name).Holders[0].Session), 16, 64)
	testenv.Must(f, err)
	conn, err := grpc.NewClient("passthrough:///"+f.endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	testenv.Must(f, err)
	defer conn.Close()
	_, err = coordv1.NewSessionServiceClient(conn).RevokeSession(f.ctx, &coordv1.RevokeSessionRequest{SessionId: session})
	testenv.Must(f, err)
}

// awaitWaiter returns when a call waits for an object that the other client holds.
func (f *fixture) awaitWaiter(kind client.Kind, name string) {
	f.Helper()
	testenv.Eventually(f.T, func() error {
		if f.describe(kind, name).Waiting == 0 {
			return fmt.Errorf("no call waits for %s", name)
		}
		return nil
	})
}

// wantHolders checks the names of the clients that hold an object, in alphabetical order.
func (f *fixture) wantHolders(kind client.Kind, name string, want ...string) {
	f.Helper()
	var got []string
	for _, h := range f.describe(kind, name).Holders {
		got = append(got, h.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		f.Fatalf("%s has the holders %q, want %q", name, got, want)
	}
}

// A program is a process that runs a recipe.
type program struct {
	*testenv.Process
	t      *testing.T
	stderr testenv.Log
}

func (f *fixture) start(args ...string) *program {
	f.Helper()
	p := &program{t: f.T}
	cmd := exec.CommandContext(f.ctx, f.command[0], slices.Concat(f.command[1:], args)...)
	cmd.Env = append(os.Environ(), "COORD_ENDPOINTS="+f.endpoint, runMain+"=yes", "no_proxy=127.0.0.1",
		"PYTHONPATH="+pythonClient+"/src", "PYTHONUNBUFFERED=1")
	cmd.Stderr = &p.stderr
	f.Cleanup(func() {
		if f.Failed() {
			f.Logf("%q ended with %v:\n%s", args, cmd.ProcessState, &p.stderr)
		}
	})
	p.Process = testenv.Start(f.T, cmd)
	return p
}

// prints checks the next line of the output.
func (p *program) prints(want string) *program {
	p.t.Helper()
	if got, err := p.ReadLine(); err != nil || got != want {
		p.t.Fatalf("the recipe printed %q, %v, want %q", got, err, want)
	}
	return p
}

// terminate sends SIGTERM, as a deployment would.
func (p *program) terminate() *program {
	p.t.Helper()
	if err := p.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
		p.t.Fatal(err)
	}
	return p
}

// finishWork makes the current work succeed.
func (p *program) finishWork() *program { return p.failWork("") }

// failWork makes the current work fail.
func (p *program) failWork(message string) *program {
	p.t.Helper()
	p.Send(message)
	return p
}

// succeeds checks that the program exits with no further output other than logs.
func (p *program) succeeds() {
	p.t.Helper()
	if rest, err := p.wait(); err != nil || len(rest) > 0 {
		p.t.Fatalf("the recipe ended with %v after it printed\n%s%s", err, rest, &p.stderr)
	}
}

// fails checks that the program exits with code 1 and an error that contains the message.
func (p *program) fails(message string) {
	p.t.Helper()
	if rest, err := p.wait(); p.Cmd.ProcessState.ExitCode() != 1 || len(rest) > 0 || !strings.Contains(p.stderr.String(), message) {
		p.t.Fatalf("the recipe ended with %v, want the error %q; it printed\n%s%s", err, message, rest, &p.stderr)
	}
}

// wait waits for the program to exit, and returns the rest of its output.
func (p *program) wait() (rest string, err error) {
	for p.Out.Scan() {
		rest += p.Out.Text() + "\n"
	}
	return rest, p.Cmd.Wait()
}
