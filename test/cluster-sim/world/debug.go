package world

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"path"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
)

// debugOneIn makes checkDebug rare, because collecting the files is expensive.
const debugOneIn = 8

// checkDebug collects a node's debug files while a lock is contended. The files must be well formed and must not reveal
// the lock's name. They describe the real process, so a run is not deterministic after this check.
func (w *world) checkDebug() {
	const name = "probe/confidential"
	if w.seed%debugOneIn != 0 || w.hasFailed() || w.probe.client == nil {
		return
	}
	var done atomic.Bool
	lock := w.probe.client.Mutex(name)
	w.call(func(ctx context.Context, conn grpc.ClientConnInterface) {
		defer done.Store(true)
		for range 2 {
			w.running.Go(func() {
				if h, err := lock.LockContext(ctx); err == nil {
					<-ctx.Done()
					_ = h.Unlock(ctx) // sends the release without waiting
				}
			})
		}
		time.Sleep(time.Second) // for the node to apply both calls
		files, err := collectDebug(ctx, conn)
		if err != nil {
			return // a single call can still fail because of an earlier fault
		}
		if files["objects.json"] == nil || files["log.txt"] == nil {
			w.failf("debug files", "The objects or the log are missing.")
		}
		for file, data := range files {
			if bytes.Contains(data, []byte(name)) || path.Ext(file) == ".json" && !json.Valid(data) {
				w.failf("debug files", "%s is malformed or contains the name %s: %.2000s", file, name, data)
			}
		}
	})
	w.await(w.allow(2*callTimeout), done.Load)
}

func collectDebug(ctx context.Context, conn grpc.ClientConnInterface) (map[string][]byte, error) {
	files := map[string][]byte{}
	stream, err := coordv1.NewClusterServiceClient(conn).CollectDebug(ctx, &coordv1.CollectDebugRequest{})
	for err == nil {
		var part *coordv1.CollectDebugResponse
		if part, err = stream.Recv(); err == nil {
			files[part.GetFile()] = append(files[part.GetFile()], part.GetData()...)
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	return files, nil
}
