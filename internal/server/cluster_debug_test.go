package server_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/redact"
	"coordd.dev/raftstore"
)

// collectDebug returns the files by name.
func collectDebug(ctx context.Context, n *node, req *coordv1.CollectDebugRequest) (map[string]string, error) {
	stream, err := n.cluster.CollectDebug(ctx, req)
	if err != nil {
		return nil, err
	}
	files := make(map[string]string)
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return files, err
		}
		files[part.GetFile()] += string(part.GetData())
	}
}

// CollectDebug works on a node without a leader. It has the longest wait, and hashes in place of names,
// which are equal for equal keys.
func TestCollectDebug(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		large := strings.Repeat("x", 200<<10)
		n := startNode(t, func(c *server.Config, _ *raftstore.Config) {
			c.Debug = func(_ context.Context, r *redact.Redactor, add func(string, []byte) error) error {
				return errors.Join(add("log.txt", []byte(r.Text("error about orders/42"))), add("large.txt", []byte(large)), add("empty.txt", nil))
			}
		})
		n.engine.lead()
		synctest.Wait()
		a, b := n.newStreamClient(1), n.newStreamClient(2)
		a.mustLock("orders/42")
		b.send(lockOp("orders/42"))
		synctest.Wait()
		time.Sleep(time.Second)
		n.engine.follow("")
		synctest.Wait()

		files, err := collectDebug(t.Context(), n, &coordv1.CollectDebugRequest{HashKey: []byte("key")})
		if err != nil {
			t.Fatal(err)
		}
		hash := redact.New([]byte("key"), false).Name("orders/42")
		if files["log.txt"] != "error about "+hash || !strings.Contains(files["objects.json"], `"object": "`+hash+`"`) {
			t.Errorf("the hash is not %s: %s%s", hash, files["log.txt"], files["objects.json"])
		}
		if !strings.Contains(files["status.json"], "no leader is known") || files["large.txt"] != large {
			t.Errorf("the files are not complete: %s, %d bytes", files["status.json"], len(files["large.txt"]))
		}
		if _, ok := files["empty.txt"]; !ok {
			t.Error("the empty file is missing")
		}
		for name, text := range files {
			if strings.Contains(text, "orders") {
				t.Errorf("%s has the name of the lock: %s", name, text)
			}
		}
		files, err = collectDebug(t.Context(), n, &coordv1.CollectDebugRequest{IncludeNames: true})
		if err != nil || !strings.Contains(files["objects.json"], "orders/42") {
			t.Errorf("with names: %v, %s", err, files["objects.json"])
		}
		_, err = collectDebug(t.Context(), n, &coordv1.CollectDebugRequest{HashKey: make([]byte, 65)})
		wantReason(t, err, coordv1.Reason_REASON_INVALID)
	})
}

// A node collects for one client at a time.
func TestCollectDebugOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, func(c *server.Config, _ *raftstore.Config) {
			c.Debug = func(ctx context.Context, _ *redact.Redactor, _ func(string, []byte) error) error {
				<-ctx.Done()
				return ctx.Err()
			}
		})
		ctx, cancel := context.WithCancel(t.Context())
		first := make(chan error, 1)
		go func() {
			_, err := collectDebug(ctx, n, &coordv1.CollectDebugRequest{})
			first <- err
		}()
		synctest.Wait()
		_, err := collectDebug(t.Context(), n, &coordv1.CollectDebugRequest{})
		wantReason(t, err, coordv1.Reason_REASON_OVERLOADED)
		cancel()
		if err := <-first; err == nil {
			t.Error("the first call ended without an error")
		}
	})
}

// CollectDebug counts limiters and delayed elements, and hides groups like other names.
func TestCollectDebugOfVersion6(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startLeaderWith(t, func(c *server.Config, _ *raftstore.Config) {
			c.Debug = func(_ context.Context, r *redact.Redactor, add func(string, []byte) error) error {
				return add("log.txt", []byte(r.Text("about acme-tenant and acme-api")))
			}
		})
		s := newScript(t, n.conn)
		s.do(`Acquire name:"gpus" limit:1 group:"acme-tenant"`)
		s.do(`TakeTokens name:"acme-api" bucket{burst:1}`)
		s.do(`Send name:"jobs" capacity:1 delay{seconds:3600}`)
		files, err := collectDebug(t.Context(), n, &coordv1.CollectDebugRequest{})
		if objects := files["objects.json"]; err != nil || !strings.Contains(objects, `"limiter"`) || !strings.Contains(objects, `"delayed": 1`) {
			t.Errorf("the objects are %s, %v, want a limiter and a delayed element", objects, err)
		}
		for name, text := range files {
			if strings.Contains(text, "acme") {
				t.Errorf("%s has a name: %s", name, text)
			}
		}
	})
}
