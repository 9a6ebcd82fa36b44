package server

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/redact"
)

// Limits for CollectDebug. A node produces about 12 files, most of them small.
const (
	maxDebugCalls   = 1 // concurrent calls
	maxDebugFile    = 8 << 20
	maxDebugBytes   = 32 << 20 // all files together
	maxDebugPart    = 64 << 10
	maxDebugHashKey = 64
)

// CollectDebug implements coordv1.ClusterServiceServer. Every node serves it locally.
func (c *cluster) CollectDebug(req *coordv1.CollectDebugRequest, ss grpc.ServerStreamingServer[coordv1.CollectDebugResponse]) error {
	const action = "collect debug"
	if n := len(req.GetHashKey()); n > maxDebugHashKey {
		return apierror.Invalid(action, fmt.Sprintf("hash_key has %d bytes", n), fmt.Sprintf("send at most %d bytes", maxDebugHashKey))
	}
	select {
	case c.debugs <- struct{}{}:
		defer func() { <-c.debugs }()
	default:
		return apierror.Overloaded(action, "this node is already collecting debug data for another caller")
	}
	c.cfg.Logger.InfoContext(ss.Context(), "collecting debug data", "with_names", req.GetIncludeNames())
	d := &debugFiles{ss: ss, redact: redact.New(req.GetHashKey(), req.GetIncludeNames())}
	// Send the time first, because the client compares its clock with this node's when the first file
	// arrives.
	if err := d.add("clock.txt", []byte(time.Now().UTC().Format(time.RFC3339Nano)+"\n")); err != nil {
		return err
	}
	if err := c.addObjects(ss.Context(), d); err != nil { // must come first, so that d.redact learns the names
		return err
	}
	if c.cfg.Debug != nil {
		if err := c.cfg.Debug(ss.Context(), d.redact, d.add); err != nil {
			return err
		}
	}
	return c.addStatus(ss.Context(), d)
}

// debugFiles sends files to the client of CollectDebug.
type debugFiles struct {
	ss     grpc.ServerStreamingServer[coordv1.CollectDebugResponse]
	redact *redact.Redactor
	sent   int
}

// add sends a file, truncating it if it is too large.
func (d *debugFiles) add(file string, data []byte) error {
	if limit := min(maxDebugFile, maxDebugBytes-d.sent); len(data) > limit {
		data = data[:limit]
	}
	d.sent += len(data)
	for first := true; first || len(data) > 0; first = false {
		part := data[:min(len(data), maxDebugPart)]
		data = data[len(part):]
		if err := d.ss.Send(&coordv1.CollectDebugResponse{File: file, Data: part}); err != nil {
			return err
		}
	}
	return nil
}

// addObjects adds a summary of the objects in this node's copy of the state.
func (c *cluster) addObjects(ctx context.Context, d *debugFiles) error {
	objects := summarizeObjects(ctx, c.cfg.Replica, d.redact)
	d.redact.Except(c.cfg.NodeName) // keep node names readable, even if a client has the same name
	for _, m := range c.cfg.Log.Engine().Members() {
		d.redact.Except(c.cfg.Contact(m.ID).Name)
	}
	text, err := json.MarshalIndent(objects, "", "  ")
	if err != nil {
		return fmt.Errorf("write objects: %w", err)
	}
	return d.add("objects.json", append(text, '\n'))
}

// addStatus adds the response of Status.
func (c *cluster) addStatus(ctx context.Context, d *debugFiles) error {
	status, err := c.Status(ctx, &coordv1.StatusRequest{})
	if err != nil {
		return err
	}
	text, err := protojson.MarshalOptions{Multiline: true, UseProtoNames: true}.Marshal(status)
	if err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	return d.add("status.json", []byte(d.redact.Secrets(string(text))+"\n"))
}
