package docs

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tus/tusd/v2/pkg/filestore"
	tusd "github.com/tus/tusd/v2/pkg/handler"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

type uploadLocker struct{ c *client.Client }

func (l uploadLocker) NewLock(id string) (tusd.Lock, error) {
	return &uploadLock{mu: l.c.Mutex("uploads/"+id, client.WithWanted())}, nil
}

type uploadLock struct {
	mu   *client.Mutex
	hold *client.Hold
}

func (l *uploadLock) Lock(ctx context.Context, requestUnlock func()) error {
	hold, err := l.mu.LockContext(ctx)
	if err != nil {
		if ctx.Err() != nil {
			return tusd.ErrLockTimeout
		}
		return err
	}
	l.hold = hold
	go func() {
		select {
		case <-hold.Wanted(): // another request is waiting
		case <-hold.Context().Done(): // the lock was lost or released
		}
		if !errors.Is(hold.Err(), client.ErrReleased) {
			requestUnlock()
		}
	}()
	return nil
}

func (l *uploadLock) Unlock() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return l.hold.Unlock(ctx) // after the timeout, the release continues in the background
}

func TestStalledUploadYields(t *testing.T) {
	for name, resumeOn := range map[string]int{"same server": 0, "other server": 1} {
		t.Run(name, func(t *testing.T) {
			withUpload(t, func(_ *coordtest.Cluster, servers []*uploadServer) {
				stalled := servers[0].stall()
				servers[resumeOn].resume()
				servers[0].wantError(<-stalled, tusd.ErrUploadInterrupted)
			})
		})
	}
}

func TestLostHoldStopsUpload(t *testing.T) {
	withUpload(t, func(cluster *coordtest.Cluster, servers []*uploadServer) {
		stalled := servers[0].stall()
		cluster.Pause(servers[0].locks)
		servers[0].wantError(<-stalled, tusd.ErrUploadInterrupted)
		servers[1].resume()
	})
}

func TestUploadLockTimesOut(t *testing.T) {
	withUpload(t, func(_ *coordtest.Cluster, servers []*uploadServer) {
		mu := servers[0].locks.Mutex("uploads/greeting")
		mu.Lock()
		defer mu.Unlock()
		_, text := servers[1].request(http.MethodPatch, 0, strings.NewReader("hello "))
		servers[1].wantError(text, tusd.ErrLockTimeout)
	})
}

// withUpload runs f in virtual time with two servers that share the empty upload "greeting".
func withUpload(t *testing.T, f func(*coordtest.Cluster, []*uploadServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		cluster, store := coordtest.New(t), filestore.New(t.TempDir())
		if _, err := store.NewUpload(t.Context(), tusd.FileInfo{ID: "greeting", Size: int64(len("hello world"))}); err != nil {
			t.Fatal(err)
		}
		defer time.Sleep(time.Minute) // tusd keeps a goroutine for a while after each request
		f(cluster, []*uploadServer{startUploadServer(t, cluster.Dial(), store), startUploadServer(t, cluster.Dial(), store)})
	})
}

// An uploadServer runs tusd's handler on in-memory connections.
type uploadServer struct {
	t     *testing.T
	locks *client.Client
	dir   string
	conns pipeListener
}

func startUploadServer(t *testing.T, c *client.Client, store filestore.FileStore) *uploadServer {
	t.Helper()
	composer := tusd.NewStoreComposer()
	store.UseIn(composer)
	composer.UseLocker(uploadLocker{c})
	handler, err := tusd.NewHandler(tusd.Config{StoreComposer: composer})
	if err != nil {
		t.Fatal(err)
	}
	s := &uploadServer{t, c, store.Path, make(pipeListener)}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(s.conns) }() // until Close
	t.Cleanup(func() { _ = server.Close() })
	return s
}

// stall uploads the first word and keeps the request open. The channel receives the response body.
func (s *uploadServer) stall() <-chan string {
	silence, w := io.Pipe()
	response := make(chan string, 1)
	go func() {
		defer w.Close()
		_, text := s.request(http.MethodPatch, 0, io.MultiReader(strings.NewReader("hello "), silence))
		response <- text
	}()
	time.Sleep(15 * time.Second)
	if len(response) > 0 {
		s.t.Fatalf("the upload stopped although nobody wanted its lock: %s", <-response)
	}
	return response
}

// resume asks for the offset, uploads the second word and checks the file.
func (s *uploadServer) resume() {
	offset, _ := s.request(http.MethodHead, 0, nil)
	_, text := s.request(http.MethodPatch, offset, strings.NewReader("world"))
	if got, err := os.ReadFile(filepath.Join(s.dir, "greeting")); string(got) != "hello world" {
		s.t.Errorf("after resuming at %d, the response is %q and the file contains %q (error %v)", offset, text, got, err)
	}
}

// request returns the offset and the body of the response.
func (s *uploadServer) request(method string, offset int, body io.Reader) (int, string) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, "http://uploads.test/greeting", body)
	if err != nil {
		return 0, err.Error()
	}
	req.Header = http.Header{"Tus-Resumable": {"1.0.0"}, "Content-Type": {"application/offset+octet-stream"}, "Upload-Offset": {strconv.Itoa(offset)}}
	resp, err := (&http.Transport{DialContext: s.conns.dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	offset, _ = strconv.Atoi(resp.Header.Get("Upload-Offset")) // error responses have none
	return offset, string(text)
}

func (s *uploadServer) wantError(response string, want tusd.Error) {
	s.t.Helper()
	if !strings.HasPrefix(response, want.ErrorCode) {
		s.t.Errorf("the response is %q, want %v", response, want)
	}
}

// A pipeListener accepts the connections that its dial method creates.
type pipeListener chan net.Conn

func (l pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	l <- far
	return near, nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error { close(l); return nil }
func (pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }
