package load

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/test/jepsen-lite/history"
)

// A Register is the server for [Worker.Register]. It is a key-value store outside the cluster, and is
// not affected by injected faults.
//
//	GET /fenced/KEY, GET /plain/KEY    returns the value
//	PUT /fenced/KEY, PUT /plain/KEY    sets the value and returns it
//
// Requests to /plain always succeed. Requests to /fenced require a fencing token, and fail with status
// 409 if the server has seen a higher token. Reads require the token too, so that the previous lock
// holder cannot overwrite a value that the current holder has just read.
type Register struct {
	http.Handler
	mu     sync.Mutex  // held during the check of a token and the write that follows
	guard  fence.Guard // protected by mu
	values map[string]registerValue
	writes int64
	lost   bool
}

type registerValue struct {
	Write string `json:"write"` // the ID of the operation that wrote the value, or ""
	N     int64  `json:"n"`     // the number of this write among all writes of the server
	Old   string `json:"old"`   // the ID of the write that the writer had read; clients of the releases leave it out
}

// NewRegister returns a Register without values.
func NewRegister() *Register {
	mux := http.NewServeMux()
	s := &Register{Handler: mux, values: map[string]registerValue{}}
	mux.Handle("/plain/", s.handler(func(*http.Request) error { return nil }))
	mux.Handle("/fenced/", fence.Handler(s.handler(func(req *http.Request) error {
		token, _ := client.TokenFrom(req.Context())
		return s.guard.Check(req.URL.Path, token)
	})))
	return s
}

// LostUpdate reports whether a writer has replaced a value that it had not read.
func (s *Register) LostUpdate() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

func (s *Register) handler(authorize func(*http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var put registerValue
		if req.Method == http.MethodPut {
			if err := json.NewDecoder(http.MaxBytesReader(w, req.Body, 1024)).Decode(&put); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
		}
		v, err := s.access(req, authorize, put)
		switch {
		case errors.Is(err, fence.ErrStale):
			http.Error(w, err.Error(), http.StatusConflict)
		case err != nil:
			http.Error(w, err.Error(), http.StatusForbidden)
		default:
			_ = json.NewEncoder(w).Encode(v) // if this fails, the client records an unknown outcome
		}
	})
}

// access writes a value unless put.Write is "", and returns the value that the key has then.
func (s *Register) access(req *http.Request, authorize func(*http.Request) error, put registerValue) (registerValue, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := authorize(req); err != nil {
		return registerValue{}, err
	}
	if put.Write != "" {
		s.writes++
		s.lost = s.lost || put.Old != "" && put.Old != s.values[req.URL.Path].Write
		s.values[req.URL.Path] = registerValue{Write: put.Write, N: s.writes}
	}
	return s.values[req.URL.Path], nil
}

// fencedRegisterWorkload updates values of a register server under locks, with fencing tokens.
//
//	read     Parent is the lock; Token; Value is the ID of the write that it read, "" for none
//	write    Parent is the lock; Token; Old is the ID of the write that the client had read; N is the
//	         number of the write on the server
//	final    like read, when the run is over
func fencedRegisterWorkload() Workload {
	return registerWorkload("register", true, "Workers read and then write data outside the cluster while they hold a lock. The data "+
		"store checks fencing tokens. It must refuse late writers, and no update may be lost.")
}

// unfencedRegisterWorkload does the same without fencing tokens. The run fails unless updates get lost,
// because the faults would otherwise be too weak to prove anything about fencing.
func unfencedRegisterWorkload() Workload {
	return registerWorkload("unfenced", false, "Workers do the same with a data store that does not check fencing tokens. If a worker is "+
		"paused until its lease runs out, it should overwrite the updates of others.")
}

// registerWorkload returns a workload whose workers hold the lock for a long time compared with its lease,
// and do not check whether they still have it. While a process is paused, such a check could not help.
func registerWorkload(name string, fenced bool, about string) Workload {
	// With five objects, most processes hold a lock when they are paused, and other workers wait for it.
	objects := []string{name + "/a", name + "/b", name + "/c", name + "/d", name + "/e"}
	return Workload{
		Name: name, Threads: 3, TTL: 500 * time.Millisecond,
		About: about,
		Run: func(ctx context.Context, w *Worker) {
			r := newRegisterClient(w, fenced)
			defer r.close()
			w.repeat(ctx, func(ctx context.Context) { r.update(ctx, objects[w.Rand.IntN(len(objects))]) })
		},
		Final: func(ctx context.Context, w *Worker) error {
			r := newRegisterClient(w, fenced)
			defer r.close()
			for _, object := range objects {
				if err := r.readFinal(ctx, object); err != nil {
					return err
				}
			}
			return nil
		},
		Check: func(ops []*history.Op) []Verdict {
			return append(checkLocks(ops), checkUpdates(ops, fenced)...)
		},
	}
}

// A registerClient is a worker that uses a register server.
type registerClient struct {
	*Worker
	path      string // "fenced" or "plain"
	transport *http.Transport
	http      *http.Client
}

func newRegisterClient(w *Worker, fenced bool) *registerClient {
	t := &http.Transport{DialContext: w.DialHTTP}
	path := "plain"
	if fenced {
		path = "fenced"
	}
	return &registerClient{Worker: w, path: path, transport: t, http: &http.Client{
		Transport: &fence.Transport{Base: t}, Timeout: 5 * time.Second,
	}}
}

func (r *registerClient) close() { r.transport.CloseIdleConnections() }

func (r *registerClient) lock(ctx context.Context, object string) (*client.Hold, *history.Op, bool) {
	return recordAcquire(r.Worker, history.Op{Object: object, Verb: "lock"}, func() (*client.Hold, error) {
		return r.Client.Mutex(object).LockContext(ctx)
	})
}

// update reads a value, waits, and writes it, all under the lock.
func (r *registerClient) update(ctx context.Context, object string) {
	h, locked, ok := r.lock(ctx, object)
	if !ok {
		return
	}
	lastValid := timeIfValid(h)
	if old, err := r.read(ctx, "read", locked); err == nil {
		work := r.TTL / 2
		if r.Rand.IntN(6) == 0 {
			work = 3 * r.TTL // long enough for a late write by a process that is cut off, but not paused
		}
		sleep(ctx, r.randomTime(work))
		r.write(ctx, locked, old)
		lastValid = max(lastValid, timeIfValid(h)) // only after the write, see registerWorkload
	}
	_ = r.recordRelease("unlock", locked, lastValid, func() error { return h.Unlock(ctx) })
}

// read reads the value of the object that locked has locked. It returns the ID of the write.
func (r *registerClient) read(ctx context.Context, verb string, locked *history.Op) (string, error) {
	o := history.Op{Object: locked.Object, Verb: verb, Parent: locked.ID, Token: locked.Token}
	done, err := r.record(o, func(o *history.Op) error {
		v, err := r.request(ctx, http.MethodGet, o, registerValue{})
		o.Value = v.Write
		return err
	})
	return done.Value, err
}

// write writes even if ctx has ended, because late writers do that too.
func (r *registerClient) write(ctx context.Context, locked *history.Op, old string) {
	o := history.Op{Object: locked.Object, Verb: "write", Parent: locked.ID, Token: locked.Token, Old: old}
	_, _ = r.recordCautiously(o, func(o *history.Op) error {
		v, err := r.request(context.WithoutCancel(ctx), http.MethodPut, o, registerValue{Write: string(o.ID), Old: old})
		o.N = v.N
		return err
	})
}

// readFinal records the last value of an object. It takes the lock, because the server wants a token.
func (r *registerClient) readFinal(ctx context.Context, object string) error {
	h, locked, ok := r.lock(ctx, object)
	if !ok {
		return fmt.Errorf("lock %s to read its last value: %s", object, locked.Error)
	}
	_, err := r.read(ctx, "final", locked)
	return errors.Join(err, r.recordRelease("unlock", locked, 0, func() error { return h.Unlock(ctx) }))
}

// request sends a request with the token of the operation.
func (r *registerClient) request(ctx context.Context, method string, o *history.Op, v registerValue) (registerValue, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return registerValue{}, fmt.Errorf("encode value: %w", err)
	}
	_, key, _ := strings.Cut(o.Object, "/")
	url := fmt.Sprintf("http://%s/%s/%s", r.Register, r.path, key)
	ctx = client.ContextWithToken(ctx, client.Token(o.Token))
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return registerValue{}, fmt.Errorf("call register server: %w", err)
	}
	resp, err := r.http.Do(req)
	if err != nil {
		return registerValue{}, fmt.Errorf("call register server: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusConflict:
		return registerValue{}, fmt.Errorf("call register server: %w", fence.ErrStale)
	default:
		return registerValue{}, fmt.Errorf("call register server: %s", resp.Status)
	}
	if err := json.NewDecoder(resp.Body).Decode(&v); err != nil {
		return registerValue{}, fmt.Errorf("decode value: %w", err)
	}
	return v, nil
}

// The counts of the verdicts about updates.
const (
	CountUpdates         = "updates"          // that were acknowledged
	CountLostUpdates     = "updates lost"     // acknowledged updates that another client overwrote without having read them
	CountLateWrites      = "late writes"      // reads and writes that the server refused because of their token
	CountFenceViolations = "fence violations" // writes that the server accepted after one with a greater token
)

// checkUpdates checks that no update was lost, and that the server accepted no late write. Without fencing
// it only counts the lost updates. The caller checks whether there are any.
func checkUpdates(ops []*history.Op, fenced bool) []Verdict {
	writes := map[string][]*history.Op{} // by object
	final := map[string]*history.Op{}
	late := map[string]int{}
	for _, o := range ops {
		switch {
		case o.Verb == "final" && o.Outcome == history.OK:
			final[o.Object] = o
		case o.Verb == "write" && o.Outcome != history.Failed:
			writes[o.Object] = append(writes[o.Object], o)
		case strings.HasSuffix(o.Error, fence.ErrStale.Error()):
			late[o.Object]++
		}
	}
	var verdicts []Verdict
	for _, object := range slices.Sorted(maps.Keys(writes)) {
		v := Verdict{Checker: "updates", Object: object}
		v.count(CountLateWrites, late[object])
		if final[object] == nil {
			v.violationf("No client read the last value of %s, so lost updates cannot be found.", object)
		} else {
			v.checkLostUpdates(writes[object], final[object].Value, fenced)
		}
		if fenced {
			v.checkWriteOrder(writes[object])
		}
		verdicts = append(verdicts, v)
	}
	return verdicts
}

// checkLostUpdates follows the chain from the last write to the write that its client had read, and so on.
// Each acknowledged write that is not in this chain was lost.
func (v *Verdict) checkLostUpdates(writes []*history.Op, last string, fenced bool) {
	byID := map[history.ID]*history.Op{}
	for _, o := range writes {
		byID[o.ID] = o
	}
	inChain := map[history.ID]bool{}
	for id := history.ID(last); id != "" && !inChain[id]; id = history.ID(byID[id].Old) {
		if byID[id] == nil {
			v.violationf("The server returned the value of %s, which no client wrote.", id)
			break
		}
		inChain[id] = true
	}
	v.count(CountLostUpdates, 0)
	for _, o := range writes {
		if o.Outcome != history.OK {
			continue
		}
		v.Checked++
		v.count(CountUpdates, 1)
		if inChain[o.ID] {
			continue
		}
		v.count(CountLostUpdates, 1)
		if fenced {
			v.violationf("The update of %s was acknowledged, but is lost.", o)
		}
	}
}

// checkWriteOrder checks that the tokens rise in the order in which the server accepted the writes.
func (v *Verdict) checkWriteOrder(writes []*history.Op) {
	accepted := slices.DeleteFunc(slices.Clone(writes), func(o *history.Op) bool { return o.Outcome != history.OK })
	slices.SortFunc(accepted, func(a, b *history.Op) int { return cmp.Compare(a.N, b.N) })
	v.count(CountFenceViolations, 0)
	for i := 1; i < len(accepted); i++ {
		if before, o := accepted[i-1], accepted[i]; o.Token < before.Token {
			v.count(CountFenceViolations, 1)
			v.violationf("The server accepted %s with token %d after %s with token %d.", o, o.Token, before, before.Token)
		}
	}
}
