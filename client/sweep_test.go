package client_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// The sweeps try every combination of a few features. Each combination is a scene with its own client and
// object. Scenes run concurrently in one bubble, because a cluster per scene would be too slow, so they
// wait by sleeping instead of calling synctest.Wait.

// A scene is one combination in a sweep.
type scene struct {
	t       *testing.T
	label   string
	name    string         // of the client under test, and of its handles
	kind    client.Kind    // of the object
	suffix  string         // follows name in the name of the object, for shards and flights
	c, peer *client.Client // all scenes share the peer
	log     testenv.Log    // the warnings of c

	reads, writes gate // of the connections of c
}

// A stage runs scenes on one cluster.
type stage struct {
	t       *testing.T
	cluster *coordtest.Cluster
	peer    *client.Client
	scenes  int
	running sync.WaitGroup
}

// onStage calls f to start scenes, and waits for them to finish.
func onStage(t *testing.T, f func(*stage)) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		s := &stage{t: t, cluster: cluster, peer: cluster.Dial(client.WithTTL(time.Hour))}
		f(s)
		s.running.Wait()
	})
}

func (s *stage) start(label string, play func(*scene), opts ...client.Option) {
	s.scenes++
	x := &scene{t: s.t, label: label, kind: client.KindLock, name: fmt.Sprint("scene", s.scenes), peer: s.peer}
	x.c = s.cluster.Dial(append(opts, client.WithName(x.name), client.WithOnLost(func(*client.LostError) {}),
		client.WithLogger(slog.New(slog.NewTextHandler(&x.log, &slog.HandlerOptions{Level: slog.LevelWarn}))),
		client.WrapConns(func(c net.Conn) net.Conn { return &gatedConn{Conn: c, x: x, closed: make(chan struct{})} }))...)
	s.running.Go(func() {
		defer x.c.Close()
		defer x.reconnect()
		play(x)
	})
}

func (x *scene) errorf(format string, args ...any) {
	x.t.Helper()
	x.t.Errorf("%s: %s", x.label, fmt.Sprintf(format, args...))
}

// must ends the scene if one of its preparations or checks fails.
func (x *scene) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatalf("%s: %v", x.label, err)
	}
}

// settle waits until all messages have been delivered.
func settle() { time.Sleep(10 * time.Millisecond) }

// describe returns the state of the scene's object, or an empty state if the object does not exist.
func (x *scene) describe() *client.Description {
	x.t.Helper()
	d, err := x.peer.Describe(context.Background(), x.kind, x.name+x.suffix)
	if errors.Is(err, client.ErrNotFound) {
		return new(client.Description)
	}
	x.must(err)
	return d
}

func (x *scene) disconnect() {
	x.reads.shut()
	x.writes.shut()
}

func (x *scene) reconnect() {
	x.reads.open()
	x.writes.open()
}

// expire disconnects the client until its lease has expired.
func (x *scene) expire() {
	x.disconnect()
	time.Sleep(x.c.Session().TTL + time.Second)
}

func (x *scene) sessionNumber(id client.SessionID) uint64 {
	n, err := strconv.ParseUint(string(id), 16, 64)
	x.must(err)
	return n
}

func (x *scene) revokeSession(now bool) {
	_, err := coordv1.NewSessionServiceClient(x.peer.Link()).RevokeSession(context.Background(),
		&coordv1.RevokeSessionRequest{SessionId: x.sessionNumber(x.c.Session().ID), Now: now})
	if status.Code(err) != codes.NotFound { // the client might have closed it
		x.must(err)
	}
	settle()
}

// A gate delays one direction of a client's connections while it is shut.
type gate struct {
	mu     sync.Mutex
	opened chan struct{} // nil while the gate is open
}

func (g *gate) shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.opened == nil {
		g.opened = make(chan struct{})
	}
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.opened != nil {
		close(g.opened)
		g.opened = nil
	}
}

// pass waits until the gate is open. It fails if the connection is closed first.
func (g *gate) pass(closed <-chan struct{}) error {
	g.mu.Lock()
	opened := g.opened
	g.mu.Unlock()
	if opened == nil {
		return nil
	}
	select {
	case <-opened:
		return nil
	case <-closed:
		return net.ErrClosed
	}
}

type gatedConn struct {
	net.Conn
	x       *scene
	closing sync.Once
	closed  chan struct{}
}

func (c *gatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err := c.x.reads.pass(c.closed); err != nil {
		return 0, err
	}
	return n, err
}

func (c *gatedConn) Write(b []byte) (int, error) {
	if err := c.x.writes.pass(c.closed); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *gatedConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// exportedFuncs returns the package's exported functions and methods for which match returns true, with names
// such as "Select" and "Mutex.Do".
func exportedFuncs(t *testing.T, match func(*ast.FuncType) bool) (names []string) {
	for _, path := range must(filepath.Glob("*.go"))(t) {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		for _, decl := range must(parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution))(t).Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || !f.Name.IsExported() || !match(f.Type) {
				continue
			}
			if f.Recv == nil {
				names = append(names, f.Name.Name)
			} else if receiver := identifiers(f.Recv.List[0].Type)[0]; token.IsExported(receiver) {
				names = append(names, receiver+"."+f.Name.Name)
			}
		}
	}
	if len(names) == 0 {
		t.Fatal("found no functions in the package's source")
	}
	return names
}

// identifiers returns the identifiers in a piece of syntax, in order.
func identifiers(n ast.Node) (names []string) {
	for n := range ast.Preorder(n) {
		if id, ok := n.(*ast.Ident); ok {
			names = append(names, id.Name)
		}
	}
	return names
}
