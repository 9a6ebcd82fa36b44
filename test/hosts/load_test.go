package hosts

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"coordd.dev/internal/testenv"
)

const (
	callers      = 16 // half of them for each server
	pollInterval = 250 * time.Millisecond
)

// A sender asks server 0 or 1 for an invoice, and returns its number.
type sender func(ctx context.Context, server int) (int, error)

var (
	// errNoAnswer is what a sender gets from a server that starts or stops.
	errNoAnswer = errors.New("no answer")

	// errUnavailable means that a request got the status 503, or that a task succeeded only after a retry.
	errUnavailable = errors.New("unavailable")
)

// A load is callers that each send one request after the other.
type load struct {
	ctx     context.Context
	send    sender
	cancel  context.CancelFunc
	paused  atomic.Bool // the callers begin no new requests
	running sync.WaitGroup

	mu      sync.Mutex
	answers []int
	latest  [2]time.Time // for each server, the start of the newest request that it has answered
	err     error        // the first answer that was no number
}

func newLoad(t *testing.T, send sender) *load {
	ctx, cancel := context.WithCancel(t.Context())
	l := &load{ctx: ctx, send: send, cancel: cancel}
	t.Cleanup(l.running.Wait)
	return l
}

// probe sends one request to a server, in the background.
func (l *load) probe(server int) { l.running.Go(func() { l.call(server) }) }

func (l *load) start() {
	for i := range callers {
		l.running.Go(func() {
			for l.ctx.Err() == nil {
				if l.paused.Load() {
					time.Sleep(time.Second)
				} else {
					l.call(i % 2)
				}
			}
		})
	}
}

// call repeats a request until it is answered.
func (l *load) call(server int) {
	for ; l.ctx.Err() == nil; time.Sleep(time.Second) {
		began := time.Now()
		if number, err := l.send(l.ctx, server); !errors.Is(err, errNoAnswer) {
			l.record(server, began, number, err)
			return
		}
	}
}

func (l *load) record(server int, began time.Time, number int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.err = cmp.Or(l.err, err)
		l.cancel()
		return
	}
	l.answers = append(l.answers, number)
	if began.After(l.latest[server]) {
		l.latest[server] = began
	}
}

// answeredSince reports whether both servers have answered a request that began after a time.
func (l *load) answeredSince(since time.Time) (bool, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latest[0].After(since) && l.latest[1].After(since), l.err
}

func (l *load) numbers() []int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.answers)
}

func (l *load) stop() error {
	l.cancel()
	l.running.Wait()
	return l.err
}

func overHTTP(shop string, addresses []string) sender {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return func(ctx context.Context, server int) (int, error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addresses[server]+"/"+shop, nil)
		if err != nil {
			return 0, err
		}
		response, err := client.Do(request)
		if err != nil {
			return 0, errNoAnswer
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if response.StatusCode == http.StatusServiceUnavailable {
			return 0, fmt.Errorf("%w: a request got %s: %s", errUnavailable, response.Status, body)
		}
		if response.StatusCode != http.StatusOK {
			return 0, fmt.Errorf("a request got %s: %s", response.Status, body)
		}
		if err != nil {
			return 0, errNoAnswer
		}
		return strconv.Atoi(string(body))
	}
}

// celeryMessage calls the task in version 2 of Celery's protocol. It needs an id, a body and a queue.
const celeryMessage = `{"headers": {"task": "tasks.invoice", "id": %[1]q}, "body": %[2]q,
"content-type": "application/json", "content-encoding": "utf-8",
"properties": {"delivery_tag": %[1]q, "delivery_info": {"exchange": %[3]q, "routing_key": %[3]q}}}`

// overCelery sends tasks through Redis. Each server reads a queue that is named after its port.
func overCelery(t *testing.T, shop, broker string, addresses []string) sender {
	client := redis.NewClient(&redis.Options{Addr: broker, ReadTimeout: -1, WriteTimeout: -1})
	t.Cleanup(func() { testenv.Must(t, client.Close()) })
	return func(ctx context.Context, server int) (int, error) {
		id, queue := rand.Text(), port(addresses[server])
		if client.LPush(ctx, queue, fmt.Sprintf(celeryMessage, id, fmt.Sprintf("[[%q], {}, {}]", shop), queue)).Err() != nil {
			return 0, errNoAnswer
		}
		for ; ctx.Err() == nil; time.Sleep(pollInterval) {
			text, err := client.Get(ctx, "celery-task-meta-"+id).Bytes()
			if err != nil {
				continue
			}
			var task struct {
				Status  string
				Result  json.RawMessage
				Retries int
			}
			switch err := json.Unmarshal(text, &task); {
			case task.Status == "RETRY":
			case err != nil || task.Status != "SUCCESS":
				return 0, fmt.Errorf("a task has failed: %s", text)
			case task.Retries > 0:
				return 0, fmt.Errorf("%w: a task was retried %d times", errUnavailable, task.Retries)
			default:
				return strconv.Atoi(string(task.Result))
			}
		}
		return 0, errNoAnswer
	}
}
