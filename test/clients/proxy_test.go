package clients_test

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A verdict says what a proxy does with a request.
type verdict string

const (
	pass          verdict = "no fault"
	cut           verdict = "close before request"  // close the connection instead of forwarding the request
	loseAnswer    verdict = "close before response" // forward the request, and close the connection when the node responds
	resetRequest  verdict = "reset before request"  // like cut, with a TCP reset
	resetResponse verdict = "reset before response" // like loseAnswer, with a TCP reset
	swallow       verdict = "dropped request"       // like cut, but the connection stays open
	dropResponse  verdict = "dropped response"      // like loseAnswer, but the connection stays open
	delayRequest  verdict = "delayed request"       // forward the request late, even if the client has given up
	delayResponse verdict = "delayed response"
	lateRequest   verdict = "request after reset" // reset the connection, and forward the request late, so that a retry overtakes it
	truncate      verdict = "truncated response"  // close the connection in the middle of the body
)

// A message is a request that has reached a proxy.
type message struct {
	method string // POST if empty
	path   string // below /v1/
	query  string
	header http.Header
	body   []byte
}

// A proxy stands between a client and one node. It reads HTTP, so that it can break a connection at a certain request.
type proxy struct {
	ctx       context.Context // bounds the requests that outlive their client connection
	server    *httptest.Server
	node      string
	transport *http.Transport
	judge     atomic.Pointer[func(message) verdict]
	delay     func() time.Duration // must be set if the judge delays messages
	applied   tally[verdict]       // a fault in a response counts only if the node has responded
}

func startProxy(t *testing.T, node string) *proxy {
	p := &proxy{ctx: t.Context(), node: node, transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	p.always(pass)
	p.server = httptest.NewServer(p)
	t.Cleanup(func() {
		p.server.Close()
		p.transport.CloseIdleConnections()
	})
	return p
}

func (p *proxy) address() string { return p.server.Listener.Addr().String() }

// decide sets the function that judges each request from now on. Several goroutines call it.
func (p *proxy) decide(judge func(message) verdict) { p.judge.Store(&judge) }

func (p *proxy) always(v verdict) { p.decide(func(message) verdict { return v }) }

// disconnect closes all connections of the client, and each new one at its first request.
func (p *proxy) disconnect() {
	p.always(cut)
	p.server.CloseClientConnections()
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	m := message{r.Method, strings.TrimPrefix(r.URL.Path, "/v1/"), r.URL.RawQuery, r.Header.Clone(), body}
	v := (*p.judge.Load())(m)
	var answer *http.Response
	switch v {
	case cut, resetRequest, swallow:
	case pass:
		answer, body, err = p.deliver(r.Context(), m)
	case lateRequest:
		reset(w)
		fallthrough
	case delayRequest:
		_ = pause(p.ctx, p.delay()) // deliver reports a cancellation
		fallthrough
	default:
		answer, body, err = p.deliver(p.ctx, m) // it takes effect even if the client gives up first
	}
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	p.applied.add(v)
	p.respond(r.Context(), w, v, answer, body)
}

// respond applies a verdict to the client's connection. The answer is nil if the request was not forwarded.
func (p *proxy) respond(ctx context.Context, w http.ResponseWriter, v verdict, answer *http.Response, body []byte) {
	switch v {
	case cut, loseAnswer, lateRequest:
	case resetRequest, resetResponse:
		reset(w)
	case swallow, dropResponse:
		<-ctx.Done()
	case delayResponse:
		_ = pause(ctx, p.delay()) // the client may give up
		fallthrough
	case pass, delayRequest, truncate:
		maps.Copy(w.Header(), answer.Header)
		if v == truncate {
			w.Header().Set("Content-Length", strconv.Itoa(len(body))) // the server closes the connection after a shorter body
			body = body[:len(body)/2]
		}
		w.WriteHeader(answer.StatusCode)
		_, _ = w.Write(body) // the client may have given up
		return
	}
	panic(http.ErrAbortHandler)
}

// reset aborts the client's connection with a TCP reset. Errors mean that the connection is already closed.
func reset(w http.ResponseWriter) {
	conn, _, _ := http.NewResponseController(w).Hijack()
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
		_ = tcp.Close()
	}
}

// deliver sends a request to the node, and returns the answer with its body.
func (p *proxy) deliver(ctx context.Context, m message) (*http.Response, []byte, error) {
	r, err := http.NewRequestWithContext(ctx, cmp.Or(m.method, http.MethodPost), "http://"+p.node+"/v1/"+m.path, bytes.NewReader(m.body))
	if err != nil {
		return nil, nil, err
	}
	r.URL.RawQuery = m.query
	r.Header.Set("Content-Type", "application/json")
	maps.Copy(r.Header, m.header)
	answer, err := p.transport.RoundTrip(r)
	if err != nil {
		return nil, nil, err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	return answer, text, err
}
