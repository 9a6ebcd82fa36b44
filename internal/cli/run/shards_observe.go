package run

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/platform/sleep"
)

// Bounds on the interval between reads of a set. The minimum lets one read cover all the changes of a handover. The
// maximum ensures that the observer notices what watches do not report: an overdue renewal or an unresponsive node.
const (
	minReadPause = 100 * time.Millisecond
	maxReadPause = 5 * time.Second
)

// A shardObserver implements shards --observe. It rereads the whole set after changes, because
// [client.Shards.Observe] needs the shard count and does not report workers or standbys.
type shardObserver struct {
	*observer
	nodes       *app.Nodes
	shown       string // the last state that was printed
	unreachable bool   // an outage has been reported
}

// printShards prints the set now and after each change. Once it has printed something, it keeps retrying
// through outages.
func (o *observer) printShards(ctx context.Context) error {
	nodes, err := o.OpenNodes()
	if err != nil {
		return err
	}
	defer nodes.Close()
	s := &shardObserver{observer: o, nodes: nodes}
	var retrier app.Retrier
	for outages := 0; ctx.Err() == nil; sleep.For(ctx, app.QuietPeriod) {
		err := nodes.FollowRestore(ctx, s.title(), s.show(ctx))
		if err == nil {
			retrier.Succeeded()
			outages, err = 0, nodes.Stream(ctx, s.title(), s.follow)
		}
		switch {
		case err == nil:
		case !app.IsOutage(err):
			if !retrier.Retry(ctx, s.Log(), s.title(), err) {
				return err
			}
		case s.shown == "":
			return err
		default:
			if outages++; outages == 2 {
				s.unreachable = true
				s.reportConnection(false)
			}
		}
	}
	return nil
}

// follow watches the set's semaphore and elections, and shows the set after each watch message, including the
// first. It returns nil when either watch ends.
func (s *shardObserver) follow(ctx context.Context, try *app.Attempt) error {
	try.Idle.Stop() // the periodic read detects a silent node
	var watches sync.WaitGroup
	defer watches.Wait()
	watching, stop := context.WithCancel(ctx)
	defer stop()
	changed := make(chan struct{}, 1)
	for _, req := range []*coordv1.WatchRequest{
		{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: s.name}, {Kind: coordv1.Kind_KIND_ELECTION, Prefix: s.name + "/"},
	} {
		watches.Go(func() {
			defer stop()
			notifyChanges(watching, try.Conn, req, changed)
		})
	}
	for {
		select {
		case <-watching.Done():
			return nil
		case <-changed:
			sleep.For(ctx, minReadPause) // show fails if ctx is cancelled
		case <-time.After(maxReadPause):
		}
		if err := s.show(ctx); err != nil {
			return err
		}
	}
}

// notifyChanges signals changed for each message of a watch, until the watch ends. It discards the watch's
// error, because any error that matters also makes the next read fail.
func notifyChanges(ctx context.Context, conn grpc.ClientConnInterface, req *coordv1.WatchRequest, changed chan<- struct{}) {
	stream, err := coordv1.NewInspectServiceClient(conn).Watch(ctx, req)
	for err == nil {
		_, err = stream.Recv()
		select {
		case changed <- struct{}{}:
		default:
		}
	}
}

// show reads the set, and prints it if it has changed since it was last printed.
func (s *shardObserver) show(ctx context.Context) error {
	set, err := s.read(ctx)
	if err != nil {
		return err
	}
	if s.unreachable {
		s.unreachable = false
		s.reportConnection(true)
	}
	format := shardsText
	if s.Output == app.FormatJSON {
		format = shardsJSONLine
	}
	text, err := format(set)
	if err != nil || text == s.shown {
		return err
	}
	s.shown = text
	return s.PrintText(text)
}

// read fetches the shard set. If the set does not exist, it returns a ShardSet without shards.
func (s *shardObserver) read(ctx context.Context) (*display.ShardSet, error) {
	parts := display.ShardParts{Name: s.name}
	err := s.nodes.Call(ctx, s.title(), func(ctx context.Context, conn grpc.ClientConnInterface) error {
		r, err := coordv1.NewInspectServiceClient(conn).DescribeObject(ctx, &coordv1.DescribeObjectRequest{Kind: coordv1.Kind_KIND_SEMAPHORE, Name: s.name})
		parts.Semaphore = r.GetDescription()
		return err
	})
	if err != nil && app.AsFailure(err).Code != app.ExitNotFound {
		return nil, err
	}
	if parts.Elections, err = s.nodes.ListShards(ctx, s.title(), s.name); err != nil {
		return nil, err
	}
	return cmp.Or(display.NewShardSet(parts), &display.ShardSet{Name: s.name}), nil
}

// shardsText formats a state as text, followed by an empty line.
func shardsText(set *display.ShardSet) (string, error) {
	if set.Count == 0 {
		return display.Quote(set.Name) + ": no worker has joined\n\n", nil
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", display.Quote(set.Name), set.Summary())
	err := app.WriteTable(&b, func(t *app.Table) {
		for _, row := range set.Table() {
			t.Row(row...)
		}
	})
	if len(set.Unowned) > 0 {
		fmt.Fprintf(&b, "without an owner: %s\n", display.Ranges(set.Unowned))
	}
	return b.String() + "\n", err
}

// shardsJSON is the JSON form of a set that coordctl explain uses, extended with the owner of each shard.
type shardsJSON struct {
	*app.ShardSetJSON
	Owners []shardOwnerJSON `json:"owners"`
}

type shardOwnerJSON struct {
	State   string `json:"state"` // leader or vacant
	Term    string `json:"term"`
	Value   string `json:"value"`
	Session string `json:"session_id,omitempty"`
}

// shardsJSONLine formats a state as JSON. Empty lists are never null.
func shardsJSONLine(set *display.ShardSet) (string, error) {
	v := shardsJSON{app.NewShardSetJSON(set), []shardOwnerJSON{}}
	for _, p := range set.Owners {
		owner := shardOwnerJSON{State: "vacant", Term: client.Token(p.GetToken()).String(), Value: p.GetValue()}
		if p != nil {
			owner.State, owner.Session = "leader", display.SessionID(p.GetSessionId())
		}
		v.Owners = append(v.Owners, owner)
	}
	line, err := json.Marshal(v)
	return string(line) + "\n", err
}
