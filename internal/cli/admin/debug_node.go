package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

const (
	debugRoundTrips = 3
	maxDebugFile    = 16 << 20 // in bytes; larger than any file that a node sends
	maxDebugFiles   = 100
)

// collectNode adds the files of one node to the archive, in a folder with its name.
func (c *debugCollector) collectNode(ctx context.Context, v *nodeJSON) (result debugNodeJSON) {
	result = debugNodeJSON{Node: cmp.Or(v.Node, v.NodeID, v.Endpoint), NodeID: v.NodeID, Endpoint: v.Endpoint}
	if v.response == nil {
		result.Error, result.err = v.Error, v.err
		return result
	}
	target := firstEndpoint(v.Endpoint)
	result.Folder = c.archive.folder(result.Node)
	err := c.CallNode(ctx, target, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		service := coordv1.NewClusterServiceClient(conn)
		result.RoundTrip = measureRoundTrip(ctx, service)
		return c.receiveFiles(ctx, service, &result)
	})
	result.err = err
	if err != nil {
		result.Error = app.CallError("debug", target, err).Reason
	}
	return result
}

// measureRoundTrip returns the fastest round-trip time of several calls, or "" if none succeeded.
func measureRoundTrip(ctx context.Context, service coordv1.ClusterServiceClient) string {
	best := time.Duration(-1)
	for range debugRoundTrips {
		began := time.Now()
		if _, err := service.Status(ctx, &coordv1.StatusRequest{}); err != nil {
			break
		}
		if took := time.Since(began); best < 0 || took < best {
			best = took
		}
	}
	if best < 0 {
		return ""
	}
	return best.Round(time.Microsecond).String()
}

// receiveFiles streams a node's files, and adds each one to the archive once it is complete.
func (c *debugCollector) receiveFiles(ctx context.Context, service coordv1.ClusterServiceClient, result *debugNodeJSON) error {
	began := time.Now()
	stream, err := service.CollectDebug(ctx, &coordv1.CollectDebugRequest{IncludeNames: c.names, HashKey: c.key})
	if err != nil {
		return err
	}
	var file string
	var data bytes.Buffer
	finish := func() error {
		if file == "" {
			return nil
		}
		result.Files++
		result.Bytes += int64(data.Len())
		err := c.archive.add(result.Folder+"/"+safeFileName(file), data.Bytes())
		data.Reset()
		return err
	}
	for {
		part, err := stream.Recv()
		if err == nil && part.GetFile() == file {
			data.Write(part.GetData())
			if data.Len() > maxDebugFile {
				return fmt.Errorf("the node sent more than %s in %s", display.Size(maxDebugFile), display.Quote(file))
			}
			continue
		}
		if file == "clock.txt" {
			result.Clock = clockDifference(data.String(), began, time.Now())
		}
		if failed := finish(); failed != nil || err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return cmp.Or(failed, err)
		}
		if result.Files == maxDebugFiles {
			return fmt.Errorf("the node sent more than %d files", maxDebugFiles)
		}
		file = part.GetFile()
		data.Write(part.GetData())
	}
}

// clockDifference estimates how far the node's clock is ahead of the local clock. The text argument is a timestamp
// from the node, which was taken between the local times before and after.
func clockDifference(text string, before, after time.Time) string {
	at, err := time.Parse(time.RFC3339Nano+"\n", text)
	if err != nil {
		return ""
	}
	middle := before.Add(after.Sub(before) / 2)
	return at.Sub(middle).Round(100 * time.Microsecond).String()
}
