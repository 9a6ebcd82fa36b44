package etcd

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp"
)

const (
	// readTimeout limits a request from another member. It matches etcd's own timeout, which is long because a
	// request may contain a whole database.
	readTimeout = 5 * time.Minute

	// idleTimeout is how long an unused connection stays open. It is longer than the interval between etcd's periodic
	// requests. A timeout is needed because etcd's HTTP clients never close idle connections. One of these clients even
	// keeps them open after its etcd server has stopped.
	idleTimeout = 12 * time.Second

	// shutdownTimeout is how long Close waits for requests from other members to finish.
	shutdownTimeout = time.Second
)

// A peerServer serves requests from other members. It starts before the member, and rejects requests until the member
// is running. Members query each other during startup. If these queries blocked instead of failing, members that start
// at the same time would wait for each other.
type peerServer struct {
	http    http.Server
	handler atomic.Pointer[http.Handler] // nil unless the member is running
	serving sync.WaitGroup

	streamClosed chan struct{} // signalled when another member's Raft stream is closed
}

func servePeers(l net.Listener) *peerServer {
	p := &peerServer{streamClosed: make(chan struct{}, 1)}
	p.http = http.Server{Handler: p, ReadTimeout: readTimeout, IdleTimeout: idleTimeout, ErrorLog: log.New(io.Discard, "", 0)}
	p.serving.Go(func() { _ = p.http.Serve(l) }) // runs until close is called
	return p
}

// setMember starts passing requests to the member's handler.
func (p *peerServer) setMember(handler http.Handler) { p.handler.Store(&handler) }

// unsetMember makes the server reject all further requests.
func (p *peerServer) unsetMember() { p.handler.Store(nil) }

// ServeHTTP implements http.Handler.
func (p *peerServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if handler := p.handler.Load(); handler != nil {
		if strings.HasPrefix(r.URL.Path, rafthttp.RaftStreamPrefix) {
			context.AfterFunc(r.Context(), p.signalStreamClosed) // etcd's handler would not notice the close until its next write
		}
		(*handler).ServeHTTP(w, r)
		return
	}
	http.Error(w, "this member is starting or stopping", http.StatusServiceUnavailable)
}

func (p *peerServer) signalStreamClosed() {
	select {
	case p.streamClosed <- struct{}{}:
	default:
	}
}

func (p *peerServer) close() {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if p.http.Shutdown(ctx) != nil {
		_ = p.http.Close() // aborts the requests that did not finish in time
	}
	p.serving.Wait()
}
