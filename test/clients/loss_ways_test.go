package clients_test

import (
	"slices"
	"testing"

	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

// A trait is a property of a way to acquire an object.
type trait int

const (
	fatal    trait = 1 << iota // by default, work that overruns ends its process
	deaf                       // the work gets nothing to listen to
	plain                      // no block or callback runs under the hold
	graceful                   // the command "stop" starts its grace period
)

// A way is a way to acquire an object. The holder of its language knows it by name.
type way struct {
	name   string
	kind   client.Kind
	traits trait
}

func (w way) is(t trait) bool { return w.traits&t != 0 }

func ways(kind client.Kind, traits trait, names ...string) (all []way) {
	for _, name := range names {
		all = append(all, way{name, kind, traits})
	}
	return all
}

var (
	goWays = slices.Concat(
		ways(client.KindLock, fatal|deaf|plain, "Mutex.Lock", "Mutex.TryLock", "RWMutex.Lock", "RWMutex.TryLock", "RWMutex.RLock",
			"RWMutex.TryRLock", "RWMutex.RLocker", "Cond.Wait"),
		ways(client.KindSemaphore, fatal|deaf|plain, "Semaphore.Acquire", "Semaphore.TryAcquire"),
		ways(client.KindOnce, fatal|deaf, "Once.Do", "OnceFunc", "OnceValue", "OnceValues"),
		ways(client.KindLock, plain, "Mutex.LockContext", "Mutex.TryLockContext", "RWMutex.LockContext", "RWMutex.TryLockContext",
			"RWMutex.RLockContext", "RWMutex.TryRLockContext", "LockAll", "Select", "Cond.WaitContext"),
		ways(client.KindSemaphore, plain, "Semaphore.AcquireHold", "Semaphore.TryAcquireHold"),
		ways(client.KindElection, plain, "Election.Campaign"),
		ways(client.KindChan, plain, "Chan.RecvAck"),
		ways(client.KindLock, graceful, "Mutex.Do", "RWMutex.Do", "RWMutex.RDo", "Hold.Do"),
		ways(client.KindSemaphore, graceful, "Semaphore.Do"),
		ways(client.KindElection, graceful, "Election.Run", "Shards.Run"),
		ways(client.KindOnce, graceful, "Once.DoContext", "Once.TryDoContext", "OnceValueContext"),
		ways(client.KindOnce, 0, "Flight.Do"),
		ways(client.KindChan, graceful, "Chan.Work"),
		ways(client.KindChan, 0, "Chan.Deliveries"),
	)
	pythonWays = slices.Concat(
		ways(client.KindLock, fatal, "with lock", "with shared", "with lock_all", "with condition", "nested lock"),
		ways(client.KindLock, fatal|plain, "acquire lock", "acquire shared", "acquire lock_all", "acquire condition"),
		[]way{
			{"with semaphore", client.KindSemaphore, fatal},
			{"acquire semaphore", client.KindSemaphore, fatal | plain},
			{"with election", client.KindElection, fatal},
			{"campaign election", client.KindElection, fatal | plain},
			{"run election", client.KindElection, fatal | graceful},
			{"do once", client.KindOnce, fatal},
			{"do flight", client.KindOnce, 0},
			{"with queue", client.KindChan, 0},
			{"get queue", client.KindChan, plain},
			{"work queue", client.KindChan, graceful},
		},
	)
	typeScriptWays = slices.Concat(
		ways(client.KindLock, 0, "request", "request shared", "request ifAvailable", "request steal", "requestAll", "await using"),
		ways(client.KindLock, plain, "acquire", "acquireAll"),
		ways(client.KindOnce, 0, "Once.run", "Flight.do"),
		ways(client.KindChan, 0, "Queue.process", "Queue.deliveries"),
		[]way{
			{"Semaphore.request", client.KindSemaphore, 0},
			{"Semaphore.acquire", client.KindSemaphore, plain},
			{"Election.campaign", client.KindElection, plain},
			{"Election.run", client.KindElection, graceful},
			{"Queue.get", client.KindChan, plain},
			{"Queue.work", client.KindChan, graceful},
		},
	)
)

// A holder is a program that works under holds, as doc.go describes.
type holder struct {
	language
	ways      []way
	listeners []string // how work can hear a notice; the first one also hears the end of a grace period
	exitCode  int      // after an overrun
	lastWords string   // part of the line that explains that exit
	requeues  []string // the endings that return a job to its queue although its work is running
}

var (
	pythonHolder = holder{
		language{"python", python + " test/clients/testdata/holder_sync.py", missingPython},
		pythonWays, []string{"sleep", "check", "on_lost", "call"}, 79, "status 79", nil,
	}
	asyncioHolder = holder{
		language{"asyncio", python + " test/clients/testdata/holder_async.py", missingPython},
		pythonWays, []string{"sleep", "check", "on_lost", "call", "wait_for"}, 79, "status 79", nil,
	}
	typeScriptHolder = holder{
		language: language{"typescript", "node test/clients/testdata/holder.mjs", missingNode},
		ways:     typeScriptWays, listeners: []string{"signal", "check"}, requeues: []string{"shutdown"},
	}
)

func goHolder(t *testing.T) holder {
	binary := daemons.BuildForTest(t, "coordd.dev/test/clients/testdata/holder")
	return holder{
		language{"go", "exec '" + binary + "'", func() error { return nil }},
		goWays, []string{"context"}, 2, "panic: ", []string{"shutdown", "close"},
	}
}
