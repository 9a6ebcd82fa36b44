package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// checks has a check for each section of the page. All languages must pass the same ones.
var checks = map[string]func(*fixture){
	"Run under a lock":                  checkRunUnderLock,
	"Skip the work if the lock is busy": checkSkipIfBusy,
	"Wait with a timeout":               checkWaitWithTimeout,
	"Write with a fencing token":        checkFencedWrite,
	"Share a lock between readers":      checkReadersAndWriter,
	"Stop when the lock is lost":        checkStopOnLoss,
	"Run at most two at a time":         checkSlots,
	"Elect a leader":                    checkLeader,
	"Process jobs, and retry them":      checkJobs,
	"Limit the rate of all clients":     checkRate,
}

func TestRecipes(t *testing.T) {
	testenv.System(t)
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			command := l.prepare(t)
			var running sync.WaitGroup // the checks mostly wait, and t.Parallel would run only one per CPU
			runAll := func(checks map[string]func(*fixture)) {
				endpoint := startNode(t)
				other, err := client.Dial(t.Context(), endpoint, client.WithName("other"), client.WithTTL(time.Hour))
				testenv.Must(t, err)
				t.Cleanup(func() { testenv.Must(t, other.Close()) })
				for title, check := range checks {
					running.Go(func() {
						t.Run(title, func(t *testing.T) {
							ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
							defer cancel()
							check(&fixture{t, ctx, endpoint, other, command})
						})
					})
				}
			}
			defer running.Wait()
			runAll(checks)
			runAll(map[string]func(*fixture){"Loss in mid-work": checkLossInMidWork}) // it uses the same names
		})
	}
}

// Each Go recipe releases everything and exits if it receives SIGTERM while working.
func TestTermInMidWork(t *testing.T) {
	testenv.System(t)
	endpoint := startNode(t)
	other, err := client.Dial(t.Context(), endpoint)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	f := &fixture{t, t.Context(), endpoint, other, os.Args[:1]}
	for _, r := range []struct {
		args, task string
		held       client.Ref
	}{
		{"run-under-lock", "write the report", client.Ref{Kind: client.KindLock, Name: "report"}},
		{"skip-if-busy", "make the backup", client.Ref{Kind: client.KindLock, Name: "backup"}},
		{"wait-with-timeout 60", "deploy", client.Ref{Kind: client.KindLock, Name: "deploy"}},
		{"read-catalog", "read the catalog", client.Ref{Kind: client.KindLock, Name: "catalog"}},
		{"write-catalog", "write the catalog", client.Ref{Kind: client.KindLock, Name: "catalog"}},
		{"stop-on-loss", "fetch mail", client.Ref{Kind: client.KindLock, Name: "mailbox"}},
		{"use-slot", "train on GPU 0", client.Ref{Kind: client.KindSemaphore, Name: "gpus"}},
		{"lead host-a:80", "schedule jobs", client.Ref{Kind: client.KindElection, Name: "scheduler"}},
		{"limit-rate Oslo Rome", "look up Oslo", client.Ref{Kind: client.KindLimiter, Name: "geocoder"}},
	} {
		f.start(strings.Fields(r.args)...).prints(r.task).terminate().succeeds()
		if d, err := other.Describe(f.ctx, r.held.Kind, r.held.Name); err == nil && len(d.Holders)+d.Waiting > 0 {
			t.Errorf("%s has left %+v", r.args, d)
		}
	}

	store, err := new(net.ListenConfig).Listen(f.ctx, "tcp", "127.0.0.1:0") // never responds
	testenv.Must(f, err)
	defer store.Close()
	writer := f.start("fenced-write", "http://"+store.Addr().String())
	request, err := store.Accept()
	testenv.Must(f, err)
	defer request.Close()
	writer.terminate().succeeds()
	if d, err := other.Describe(f.ctx, client.KindLock, "orders/42"); err == nil && len(d.Holders) > 0 {
		t.Errorf("fenced-write has left %+v", d)
	}
}

// startNode starts a node and returns its endpoint. Only Python and TypeScript need a coordd process, because
// coordtest does not serve JSON.
func startNode(t *testing.T) string {
	if !*full {
		return coordtest.New(t).Target()
	}
	return daemons.StartForTest(t, 1).Target()
}

func checkRunUnderLock(f *fixture) {
	hold := f.lock("report")
	p := f.start("run-under-lock")
	f.awaitWaiter(client.KindLock, "report")
	testenv.Must(f, hold.Unlock(f.ctx))
	p.prints("write the report")
	f.wantHolders(client.KindLock, "report", "recipe")
	p.failWork("the disk is full").fails("the disk is full")
	_, err := f.other.Mutex("report").TryLockContext(f.ctx)
	testenv.Must(f, err)
}

func checkSkipIfBusy(f *fixture) {
	hold := f.lock("backup")
	f.lock("another lock")
	f.start("skip-if-busy").prints("skipped: held by other").succeeds()
	testenv.Must(f, hold.Unlock(f.ctx))
	p := f.start("skip-if-busy").prints("make the backup")
	f.wantHolders(client.KindLock, "backup", "recipe")
	p.finishWork().succeeds()
}

func checkWaitWithTimeout(f *fixture) {
	hold := f.lock("deploy")
	f.start("wait-with-timeout", "0.1").prints("gave up").succeeds()
	p := f.start("wait-with-timeout", "100")
	f.awaitWaiter(client.KindLock, "deploy")
	testenv.Must(f, hold.Unlock(f.ctx))
	p.prints("deploy")
	f.wantHolders(client.KindLock, "deploy", "recipe")
	p.finishWork().succeeds()
}

func checkFencedWrite(f *fixture) {
	var guard fence.Guard
	written := make(chan string, 2)
	store := httptest.NewServer(fence.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, _ := client.TokenFrom(r.Context())
		if d, err := f.other.Describe(f.ctx, client.KindLock, "orders/42"); err != nil || len(d.Holders) != 1 || d.Holders[0].Token != token {
			f.Errorf("the write has the token %d, but the lock is %+v, %v", token, d, err)
		}
		if err := guard.Check("order", token); err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}
		body, _ := io.ReadAll(r.Body)
		written <- r.Method + " " + string(body)
	})))
	defer store.Close()
	f.start("fenced-write", store.URL).succeeds()
	testenv.Must(f, guard.Check("order", 1<<63)) // as if a later holder had written
	f.start("fenced-write", store.URL).fails("409")
	if len(written) != 1 || <-written != "PUT paid" {
		f.Error("the store has not accepted exactly one PUT of paid")
	}
}

func checkReadersAndWriter(f *fixture) {
	hold, err := f.other.RWMutex("catalog").RLockContext(f.ctx)
	testenv.Must(f, err)
	reader := f.start("read-catalog").prints("read the catalog")
	writer := f.start("write-catalog")
	f.awaitWaiter(client.KindLock, "catalog")
	f.wantHolders(client.KindLock, "catalog", "other", "recipe")
	testenv.Must(f, hold.Unlock(f.ctx))
	reader.finishWork().succeeds()
	writer.prints("write the catalog")
	f.wantHolders(client.KindLock, "catalog", "recipe")
	writer.finishWork().succeeds()
}

func checkStopOnLoss(f *fixture) {
	p := f.start("stop-on-loss").prints("fetch mail").finishWork()
	f.wantHolders(client.KindLock, "mailbox", "recipe")
	f.revoke(client.KindLock, "mailbox")
	p.prints("stopped: the lock is lost").succeeds()
}

// checkLossInMidWork checks that each recipe stops its work after a loss, so that the client need not end the process.
func checkLossInMidWork(f *fixture) {
	var running sync.WaitGroup
	for _, r := range []struct {
		args, task string
		kind       client.Kind
		name       string
	}{
		{"run-under-lock", "write the report", client.KindLock, "report"},
		{"skip-if-busy", "make the backup", client.KindLock, "backup"},
		{"wait-with-timeout 60", "deploy", client.KindLock, "deploy"},
		{"read-catalog", "read the catalog", client.KindLock, "catalog"},
		{"write-catalog", "write the catalog", client.KindLock, "catalog"},
		{"stop-on-loss", "fetch mail", client.KindLock, "mailbox"},
		{"use-slot", "train on GPU 0", client.KindSemaphore, "gpus"},
		{"lead host-a:80", "schedule jobs", client.KindElection, "scheduler"},
	} {
		running.Go(func() {
			f.Run(r.args, func(t *testing.T) {
				f := &fixture{t, f.ctx, f.endpoint, f.other, f.command}
				p := f.start(strings.Fields(r.args)...).prints(r.task)
				f.revoke(r.kind, r.name)
				switch r.name {
				case "mailbox":
					p.prints("stopped: the lock is lost").succeeds()
				case "scheduler":
					p.prints(r.task) // it is elected again
				default:
					p.fails("lost")
				}
			})
		})
	}
	running.Wait()
}

func checkSlots(f *fixture) {
	gpus := f.other.Semaphore("gpus", 2)
	_, err := gpus.AcquireHold(f.ctx, 1)
	testenv.Must(f, err)
	second, err := gpus.AcquireHold(f.ctx, 1)
	testenv.Must(f, err)
	p := f.start("use-slot")
	f.awaitWaiter(client.KindSemaphore, "gpus")
	testenv.Must(f, second.Unlock(f.ctx))
	p.prints("train on GPU 1")
	f.wantHolders(client.KindSemaphore, "gpus", "other", "recipe")
	p.finishWork().succeeds()
	f.wantHolders(client.KindSemaphore, "gpus", "other")
}

func checkLeader(f *fixture) {
	first, err := f.other.Election("scheduler").Campaign(f.ctx, "host-a:80")
	testenv.Must(f, err)
	p := f.start("lead", "host-b:80")
	f.awaitWaiter(client.KindElection, "scheduler")
	testenv.Must(f, first.Resign(f.ctx))
	p.prints("schedule jobs")
	f.start("find-leader").prints("the leader is at host-b:80").succeeds()
	p.finishWork().succeeds()
	f.start("find-leader").succeeds()
}

func checkJobs(f *fixture) {
	f.start("submit-job", "cat.png").succeeds()
	p := f.start("process-jobs")
	p.prints("resize cat.png, attempt 1").failWork("try again")
	p.prints("resize cat.png, attempt 2").finishWork()

	images := client.NewChan[string](f.other, "images", 100)
	testenv.Must(f, images.SendContext(f.ctx, "notes.txt"))
	for _, attempt := range []string{"1", "2", "3"} {
		p.prints("resize notes.txt, attempt " + attempt).failWork("not an image")
	}
	dead, err := client.NewChan[string](f.other, "images.dead", client.AnyCapacity).RecvAck(f.ctx)
	testenv.Must(f, err)
	if dead.Value != "notes.txt" || !strings.Contains(dead.DeadLetter.Reason, "not an image") {
		f.Errorf("the dead letter is %q: %+v", dead.Value, dead.DeadLetter)
	}
	testenv.Must(f, images.SendContext(f.ctx, "dog.png"))
	p.prints("resize dog.png, attempt 1").terminate()
	p.finishWork() // within the grace period
	testenv.Must(f, images.CloseContext(f.ctx))
	p.succeeds()
	if n, err := images.LenContext(f.ctx); n != 0 || err != nil {
		f.Errorf("%d jobs are left, error %v", n, err)
	}
}

func checkRate(f *fixture) {
	p := f.start("limit-rate", "Oslo", "Lima", "Pune").prints("look up Oslo")
	began := time.Now() // before the second token is taken
	p.finishWork().prints("look up Lima").finishWork().prints("look up Pune")
	if took := time.Since(began); took < 150*time.Millisecond {
		f.Errorf("two calls began within %v, want 200 ms between them", took)
	}
	if d := f.describe(client.KindLimiter, "geocoder"); d.Rate != 5 || d.Burst != 1 {
		f.Errorf("the limiter has the rate %v and the burst %d, want 5 and 1", d.Rate, d.Burst)
	}
	p.finishWork().succeeds()
}
