package load

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

const (
	maxPasses = 200                   // of each goroutine in a loop
	loopTime  = 50 * time.Millisecond // after which no goroutine locks again; the first locks need commits
)

// loopWorkload locks and unlocks each Mutex many times without a pause, which a client with delegation does
// without a call. Several goroutines may share the Mutex.
//
//	lock, unlock    see hold.go. One hold comes before each loop and one after it; the Parent of the second lock
//	                is the loop
//	loop            Parent is the lock before it. N is the number of passes: a pass is a Lock and an Unlock
//	                that found the lock still valid. Value has their times, see encodePasses
func loopWorkload() Workload {
	objects := []string{"loop/hot", "loop/a", "loop/b", "loop/c"}
	mutexes := func(c *client.Client) map[string]*client.Mutex {
		all := map[string]*client.Mutex{}
		for _, object := range objects {
			all[object] = c.Mutex(object)
		}
		return all
	}
	l := Workload{
		Name: "loop", Threads: 2, TTL: time.Second, UnlockPanics: true,
		About: "Goroutines lock and unlock a Mutex again and again without a pause. Whether the cluster granted the lock, or the " +
			"client had kept it, no two of them must ever have it at the same time.",
		Check: func(ops []*history.Op) []Verdict { return append(checkLocks(ops), checkPasses(ops)...) },
		Final: waitUntilFree(client.KindLock, objects...),
	}
	l.Run = func(ctx context.Context, w *Worker) {
		all := mutexes(w.Client)
		w.repeat(ctx, func(ctx context.Context) {
			object := objects[w.Rand.IntN(len(objects))]
			w.loop(ctx, object, all[object])
		})
	}
	return l
}

// loop runs one loop, between two holds whose tokens show how many locks the cluster has granted meanwhile.
func (w *Worker) loop(ctx context.Context, object string, mu *client.Mutex) {
	hold := func(parent history.ID) (history.ID, bool) {
		o := history.Op{Object: object, Verb: "lock", Parent: parent}
		h, locked, ok := recordAcquire(w, o, func() (*client.Hold, error) { return mu.LockContext(ctx) })
		if ok {
			w.keepAndUnlock(ctx, h, locked, 0)
		}
		return locked.ID, ok
	}
	before, ok := hold("")
	if !ok {
		return
	}
	loop, _ := w.record(history.Op{Object: object, Verb: "loop", Parent: before}, func(o *history.Op) error {
		passes := w.lockRepeatedly(mu)
		o.N, o.Value = int64(len(passes)), encodePasses(o.Call, passes)
		return nil
	})
	hold(loop.ID)
}

// A pass is the time for which a goroutine certainly had a lock.
type pass struct{ from, to int64 }

// lockRepeatedly locks and unlocks mu in one to three goroutines. Mostly they keep the lock as briefly as
// they can, and sometimes long enough that others begin to wait for it.
func (w *Worker) lockRepeatedly(mu *client.Mutex) []pass {
	keep := time.Duration(0)
	if w.Rand.IntN(4) == 0 {
		keep = w.randomTime(10 * time.Millisecond) // a few times as long as a commit
	}
	lock := func() bool { mu.Lock(); return true }
	if w.Rand.IntN(8) == 0 {
		lock = mu.TryLock
	}
	found := make([][]pass, 1+w.Rand.IntN(3))
	end := history.Now() + int64(loopTime)
	var all sync.WaitGroup
	for i := range found {
		all.Go(func() {
			for n := 0; n < maxPasses && history.Now() < end; n++ {
				if p, ok := lockOnce(lock, mu.Unlock, keep); ok {
					found[i] = append(found[i], p)
				}
			}
		})
	}
	all.Wait()
	return slices.SortedFunc(slices.Values(slices.Concat(found...)), byBeginning)
}

func byBeginning(a, b pass) int { return cmp.Compare(a.from, b.from) }

// lockOnce keeps a lock for a while. ok is false if lock failed, or if the lock was lost before the call of
// unlock, which then panics.
func lockOnce(lock func() bool, unlock func(), keep time.Duration) (p pass, ok bool) {
	defer func() {
		if r := recover(); r != nil {
			if _, isLost := r.(*client.LostError); !isLost {
				panic(r)
			}
		}
	}()
	if !lock() {
		return p, false
	}
	p.from = history.Now()
	if keep > 0 {
		time.Sleep(keep)
	}
	p.to = history.Now()
	unlock()
	return p, true
}

// encodePasses encodes passes that are ordered by their beginning. Each has two numbers: the time since the
// beginning of the last one, or since start, and its length.
func encodePasses(start int64, passes []pass) string {
	var b []byte
	for _, p := range passes {
		b = binary.AppendVarint(binary.AppendVarint(b, p.from-start), p.to-p.from)
		start = p.from
	}
	return base64.RawStdEncoding.EncodeToString(b)
}

// decodePasses is the inverse of encodePasses. It returns as many passes as it can read.
func decodePasses(start int64, s string) []pass {
	var passes []pass
	b, _ := base64.RawStdEncoding.DecodeString(s)
	for len(b) > 0 {
		since, n := binary.Varint(b)
		length, m := binary.Varint(b[max(n, 0):])
		if n <= 0 || m <= 0 {
			break
		}
		start += since
		passes = append(passes, pass{start, start + length})
		b = b[n+m:]
	}
	return passes
}

// The counts of checkPasses.
const (
	CountPasses      = "passes"
	CountLocalPasses = "passes without a commit"
)

// checkPasses checks for each lock that no pass takes place during another one, or while a client has the
// lock through a hold.
func checkPasses(ops []*history.Op) []Verdict {
	objects, holds := byObject(ops), holdHistories(ops)
	var verdicts []Verdict
	for _, object := range slices.Sorted(maps.Keys(objects)) {
		v := Verdict{Checker: "exclusion of passes", Object: object}
		var all []ownedPass
		for _, o := range objects[object] {
			if o.Verb != "loop" {
				continue
			}
			passes := decodePasses(o.Call, o.Value)
			if len(passes) != int(o.N) {
				v.violationf("%s has recorded %d passes, and the times of %d.", o, o.N, len(passes))
			}
			for _, p := range passes {
				all = append(all, ownedPass{p, o})
			}
		}
		v.Checked = len(all)
		v.count(CountPasses, len(all))
		v.count(CountLocalPasses, localPasses(objects[object]))
		if holds[object] != nil {
			for _, h := range holds[object].holds {
				if h.confirmed() {
					all = append(all, ownedPass{pass{h.acquired.Return, h.endFrom}, h.acquired})
				}
			}
		}
		v.checkDisjoint(object, all)
		verdicts = append(verdicts, v)
	}
	return verdicts
}

// An ownedPass is a pass or a hold, with the operation that it belongs to.
type ownedPass struct {
	pass
	op *history.Op
}

func (v *Verdict) checkDisjoint(name string, all []ownedPass) {
	slices.SortFunc(all, func(a, b ownedPass) int { return byBeginning(a.pass, b.pass) })
	var last ownedPass // of those so far, the one that ended last
	for _, p := range all {
		if p.from < last.to {
			v.violationf("Two goroutines had %s at the same time: one in %s from %d to %d, the other in %s from %d to %d.",
				name, last.op, last.from, last.to, p.op, p.from, p.to)
		}
		if p.to > last.to {
			last = p
		}
	}
}

// localPasses returns how many passes certainly needed no commit. Each grant of a lock in the cluster has a
// greater token than those before. So between two tokens there were at most as many grants as there are
// numbers between them, and all other passes of the loop had none.
func localPasses(ops []*history.Op) (n int) {
	byID := map[history.ID]*history.Op{}
	for _, o := range ops {
		byID[o.ID] = o
		loop := byID[o.Parent]
		if o.Verb != "lock" || o.Outcome != history.OK || loop == nil {
			continue
		}
		if before := byID[loop.Parent]; before != nil {
			n += int(max(0, loop.N-(signed(o.Token)-signed(before.Token)-1)))
		}
	}
	return n
}
