package fence_test

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/engine"
)

func TestMain(m *testing.M) {
	if os.Getenv("FENCE_STORE") == "" {
		os.Exit(m.Run())
	}
	if err := writeLate(); err != nil {
		fmt.Fprintf(os.Stderr, "late writer: %v\n", err)
		os.Exit(1)
	}
}

// A process checks that it holds a lock, and is stopped with SIGSTOP before it writes. Its lease
// ends, and another client gets the lock. Then the process goes on and writes. Fencing refuses this
// write. Without fencing it takes effect.
func TestLateWriteIsRefused(t *testing.T) {
	testenv.System(t)
	cluster := coordtest.New(t, engine.FromEnv(t))
	t.Run("stores", func(t *testing.T) { // the cluster stops after all of them
		for name, open := range map[string]func(context.Context, *testing.T) testStore{
			"Go server":  newHTTPStore,
			"SQLite":     func(ctx context.Context, t *testing.T) testStore { return newSQLStore(ctx, t, newSQLite(t)) },
			"PostgreSQL": func(ctx context.Context, t *testing.T) testStore { return newSQLStore(ctx, t, newPostgres(t)) },
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel() // each test waits for a lease to end
				ctx := testContext(t)
				testLateWrite(ctx, t, cluster, open(ctx, t))
			})
		}
	})
}

func testLateWrite(ctx context.Context, t *testing.T, cluster *coordtest.Cluster, s testStore) {
	late := startLateWriter(ctx, t, append(s.env, "FENCE_LOCK="+t.Name(), "COORD_ENDPOINTS="+cluster.Target()))
	first := late.Expect("holds the lock with token ")
	testenv.Must(t, late.Cmd.Process.Signal(syscall.SIGSTOP))
	h, err := cluster.Dial(client.WithTTL(time.Hour)).Mutex(t.Name()).LockContext(ctx)
	testenv.Must(t, err)
	if h.Token().String() <= first { // both have 19 digits
		t.Errorf("token %v comes after %s", h.Token(), first)
	}
	testenv.Must(t, s.write(h.Context(), "holder", true))
	for _, test := range []struct{ command, result, state string }{
		{"fenced", "refused", "holder"},
		{"unfenced", "written", "late"},
	} {
		late.Send(test.command) // before SIGCONT, so that the process does not wait for it
		testenv.Must(t, late.Cmd.Process.Signal(syscall.SIGCONT))
		if got := late.Expect(test.command + ": "); got != test.result {
			t.Errorf("the late %s write is %s, want %s", test.command, got, test.result)
		}
		if got := s.state(ctx, t); got != test.state {
			t.Errorf("after the late %s write the state is that of %q, want %q", test.command, got, test.state)
		}
	}
	testenv.Must(t, s.write(h.Context(), "holder", true)) // the holder can continue
	testenv.Must(t, h.Unlock(ctx), late.Close())
}

// writeLate is the process of testLateWrite. It locks with a short TTL, and then writes once for
// each line of its standard input.
func writeLate() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	s, err := openStore(ctx, os.Getenv("FENCE_STORE"), os.Getenv("FENCE_SOURCE"))
	if err != nil {
		return err
	}
	c, err := client.Dial(ctx, "", client.WithTTL(time.Second), client.WithName("late"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	mutex := c.Mutex(os.Getenv("FENCE_LOCK"))
	h, err := mutex.LockContext(ctx)
	for err == nil && h.Err() != nil { // a slow machine has already lost it
		h, err = mutex.LockContext(ctx)
	}
	if err != nil {
		return err
	}
	token := h.Token()
	fmt.Println("holds the lock with token", token)
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		// The process has checked before that it holds the lock, and does not check again.
		err := s.write(client.ContextWithToken(ctx, token), "late", lines.Text() == "fenced")
		result := "written"
		if errors.Is(err, fence.ErrStale) {
			result = "refused"
		} else if err != nil {
			result = err.Error()
		}
		fmt.Println(lines.Text()+":", result)
	}
	return lines.Err()
}

func startLateWriter(ctx context.Context, t *testing.T, env []string) *testenv.Process {
	t.Helper()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), env...)
	return testenv.Start(t, cmd)
}

// A store has a state that clients write. Its fence takes the token from the context, and refuses a
// late write with ErrStale.
type store interface {
	write(ctx context.Context, state string, fenced bool) error
}

// A testStore is a store, the environment with which another process opens it, and a way to read
// it.
type testStore struct {
	store
	env   []string
	state func(ctx context.Context, t *testing.T) string
}

// openStore opens a store in the other process.
func openStore(ctx context.Context, kind, source string) (store, error) {
	if kind == "http" {
		return httpStore{source}, nil
	}
	db, err := sql.Open(kind, source)
	if err != nil {
		return nil, err
	}
	dialect := map[string]fence.Dialect{"sqlite3": fence.SQLite, "pgx": fence.Postgres}[kind]
	return sqlStore{db, fence.Table{Dialect: dialect}}, db.PingContext(ctx)
}

// A sqlStore is a row that a fence.Table in the same database protects.
type sqlStore struct {
	db    *sql.DB
	fence fence.Table
}

func newSQLStore(ctx context.Context, t *testing.T, d database) testStore {
	db := d.open(t)
	f := d.createTable(ctx, t, db, "")
	execute(ctx, t, db, "CREATE TABLE orders (id integer PRIMARY KEY, state text)")
	execute(ctx, t, db, "INSERT INTO orders VALUES (42, 'new')")
	return testStore{
		store: sqlStore{db, f},
		env:   []string{"FENCE_STORE=" + d.driver, "FENCE_SOURCE=" + d.dataSource()},
		state: func(ctx context.Context, t *testing.T) string {
			return queryOne[string](ctx, t, db, "SELECT state FROM orders WHERE id = 42")
		},
	}
}

func (s sqlStore) write(ctx context.Context, state string, fenced bool) error {
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if fenced {
		token, _ := client.TokenFrom(ctx)
		if err := s.fence.Check(ctx, tx, "orders/42", token); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, "UPDATE orders SET state = $1 WHERE id = 42", state); err != nil {
		return err
	}
	return tx.Commit()
}

// An httpStore is the client of an httpServer.
type httpStore struct{ url string }

func newHTTPStore(_ context.Context, t *testing.T) testStore {
	s := &httpServer{}
	server := httptest.NewServer(fence.Handler(s))
	t.Cleanup(server.Close)
	return testStore{
		store: httpStore{server.URL},
		env:   []string{"FENCE_STORE=http", "FENCE_SOURCE=" + server.URL},
		state: func(context.Context, *testing.T) string {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.state
		},
	}
}

func (s httpStore) write(ctx context.Context, state string, fenced bool) error {
	path := "/unfenced"
	if fenced {
		path = "/fenced"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, s.url+path+"?state="+state, nil)
	if err != nil {
		return err
	}
	res, err := (&http.Client{Transport: &fence.Transport{}}).Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusPreconditionFailed:
		return fence.ErrStale
	}
	return fmt.Errorf("put: %s", res.Status)
}

// An httpServer keeps the state in its memory. A Guard protects it.
type httpServer struct {
	guard fence.Guard
	mu    sync.Mutex // makes the check and the write one step
	state string
}

func (s *httpServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.URL.Path == "/fenced" {
		token, _ := client.TokenFrom(r.Context())
		if err := s.guard.Check("orders/42", token); err != nil {
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
			return
		}
	}
	s.state = r.URL.Query().Get("state")
}
