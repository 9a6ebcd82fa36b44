package clients_test

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// A verdict says what a proxy does with a request.
type verdict int

const (
	pass       verdict = iota + 1
	cut                // close the connection, and do not pass the request on
	loseAnswer         // pass the request on, and close the connection when the answer comes
	swallow            // keep the connection open, and do nothing
)

// A message is a request that has reached a proxy.
type message struct {
	path   string // below /v1/
	header http.Header
	body   []byte
}

// A proxy stands between a client and one node. It reads HTTP, so that it can break a connection at a certain request.
type proxy struct {
	server    *httptest.Server
	node      string
	transport *http.Transport
	judge     atomic.Pointer[func(message) verdict]
}

func startProxy(t *testing.T, node string) *proxy {
	p := &proxy{node: node, transport: &http.Transport{}}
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
	m := message{path: strings.TrimPrefix(r.URL.Path, "/v1/"), header: r.Header.Clone(), body: body}
	switch (*p.judge.Load())(m) {
	case swallow:
		<-r.Context().Done()
	case loseAnswer:
		_, _, _ = p.deliver(context.WithoutCancel(r.Context()), m) // it takes effect even if the client gives up first
	case pass:
		if answer, text, err := p.deliver(r.Context(), m); err == nil {
			maps.Copy(w.Header(), answer.Header)
			w.WriteHeader(answer.StatusCode)
			_, _ = w.Write(text) // the client may have given up
			return
		}
	}
	panic(http.ErrAbortHandler)
}

// deliver sends a request to the node, and returns the answer with its body.
func (p *proxy) deliver(ctx context.Context, m message) (*http.Response, []byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+p.node+"/v1/"+m.path, bytes.NewReader(m.body))
	if err != nil {
		return nil, nil, err
	}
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
