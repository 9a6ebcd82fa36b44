package load

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// jsonWorkload takes locks without a stream, by the rules of docs/api.md, and with the Go client. See hold.go
// for its operations; their Key is "json" if they had no stream.
func jsonWorkload() Workload {
	objects := []string{"json/hot", "json/a"}
	return Workload{
		Name: "json", Threads: 2, TTL: 2 * time.Second,
		About: "Workers take locks with JSON over HTTP, and repeat each request at other nodes until it is answered. They must " +
			"exclude each other and the Go client, and tokens must rise.",
		Run: func(ctx context.Context, w *Worker) {
			c := &jsonClient{Worker: w, http: &http.Client{Transport: &http.Transport{DialContext: w.DialHTTP}}}
			defer c.http.CloseIdleConnections()
			w.repeat(ctx, func(ctx context.Context) {
				object := objects[w.Rand.IntN(len(objects))]
				if w.Rand.IntN(4) == 0 {
					w.acquireAndUnlock(ctx, history.Op{Object: object, Verb: "lock"}, false, w.Client.Mutex(object).LockContext)
				} else {
					c.lockAndUnlock(ctx, object)
				}
			})
		},
		Final: waitUntilFree(client.KindLock, objects...),
		Check: func(ops []*history.Op) []Verdict {
			repeats := Verdict{Checker: "repeated requests", Object: "json"}
			for _, o := range ops {
				if o.Key == "json" && o.Outcome == history.OK && o.Found {
					repeats.Checked++
					repeats.count(CountRepeatedLocks, 1)
				}
			}
			return append(checkLocks(ops), repeats)
		},
	}
}

// CountRepeatedLocks counts the locks that were granted to a request without a stream after a copy of it had
// got no answer. Such an operation has Found set.
const CountRepeatedLocks = "locks after a lost answer"

var errLeaseOver = errors.New("the lease is over")

// A jsonClient is a worker with a session that it renews between its other requests.
type jsonClient struct {
	*Worker
	http       *http.Client
	node       int             // index of the endpoint in use
	lease      json.RawMessage // nil without a session
	renewed    int64           // when the last successful renewal began
	unanswered int             // number of requests that got no answer
}

// A jsonAnswer has the fields of all answers that the workload reads.
type jsonAnswer struct {
	Lease    json.RawMessage
	Renewals []string
	Token    uint64 `json:",string"`
	Error    *jsonError
}

type jsonError struct {
	Reason string
	Repeat bool
}

func (e *jsonError) Error() string { return "the node answered " + e.Reason }

// validUntil returns the time until which the session certainly lasts.
func (c *jsonClient) validUntil() int64 { return earliestEnd(c.renewed, c.TTL) }

func (c *jsonClient) lockAndUnlock(ctx context.Context, object string) {
	if c.lease == nil || c.renew(ctx) != nil {
		began := history.Now()
		opened, err := c.post(ctx, "sessions:open", map[string]any{"ttl": fmt.Sprintf("%gs", c.TTL.Seconds())})
		if c.lease, c.renewed = opened.Lease, began; err != nil {
			return
		}
	}
	id := rand.Text()
	wait, cancel := c.waitContext(ctx)
	defer cancel()
	locked, err := c.recordCautiously(history.Op{Object: object, Verb: "lock", Key: "json"}, func(o *history.Op) error {
		before := c.unanswered
		granted, err := c.call(wait, "locks:lock", map[string]any{"lease": c.lease, "request_id": id, "names": []string{object}})
		o.Token, o.Found = granted.Token, c.unanswered > before
		return err
	})
	unlock := func() error {
		_, err := c.call(context.WithoutCancel(ctx), "locks:unlock", map[string]any{"lease": c.lease, "request_id": id})
		if err == nil && history.Now() >= c.validUntil() {
			err = errLeaseOver // the lease may have ended the hold, before the call
		}
		if err != nil {
			c.lease = nil // the session may still hold the lock, and must expire
		}
		return err
	}
	if err != nil {
		_ = unlock() // it cancels the call
		return
	}
	sleep(ctx, c.randomTime(4*c.Pace))
	_ = c.recordRelease("unlock", locked, min(history.Now(), c.validUntil()), unlock)
}

// call repeats a request until it has a final answer, ctx ends, or the lease is over. A request that is on its
// way when ctx ends is still answered.
func (c *jsonClient) call(ctx context.Context, route string, request map[string]any) (jsonAnswer, error) {
	for {
		if err := c.renew(ctx); err != nil {
			return jsonAnswer{}, err
		}
		answer, err := c.post(ctx, route, request)
		if err == nil || answer.Error != nil && !answer.Error.Repeat || ctx.Err() != nil && answer.Error != nil {
			return answer, err
		}
		time.Sleep(c.randomTime(2 * c.Pace))
	}
}

// renew renews the lease if a third of it has passed. It returns an error only if the lease is over.
func (c *jsonClient) renew(ctx context.Context) error {
	if began := history.Now(); began > c.renewed+int64(c.TTL/3) && began < c.validUntil() {
		answer, _ := c.post(ctx, "sessions:renew", map[string]any{"leases": []any{c.lease}})
		if len(answer.Renewals) == 1 && answer.Renewals[0] == "RENEWAL_RENEWED" {
			c.renewed = began
		}
	}
	if history.Now() >= c.validUntil() {
		return errLeaseOver
	}
	return nil
}

// post sends a request once. After an error, the next request goes to another node.
func (c *jsonClient) post(ctx context.Context, route string, request map[string]any) (answer jsonAnswer, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.TTL/4)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return answer, fmt.Errorf("encode %s: %w", route, err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.Endpoints[c.node]+"/v1/"+route, bytes.NewReader(body))
	if err != nil {
		return answer, fmt.Errorf("post %s: %w", route, err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Prefer", "wait=0.2")
	resp, err := c.http.Do(req)
	if err == nil {
		err = errors.Join(json.NewDecoder(resp.Body).Decode(&answer), resp.Body.Close())
	}
	switch {
	case err != nil:
		c.unanswered++
		answer = jsonAnswer{}
	case answer.Error != nil:
		err = answer.Error
	case resp.StatusCode != http.StatusOK:
		err = errors.New(resp.Status)
	default:
		return answer, nil
	}
	c.node = c.Rand.IntN(len(c.Endpoints))
	return answer, fmt.Errorf("post %s: %w", route, err)
}
