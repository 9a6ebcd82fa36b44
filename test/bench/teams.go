package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/test/daemons"
)

const (
	leakWorkers = 256 // goroutines of team A
	phaseTime   = 10 * time.Second
	largeValue  = 60 << 10

	jobsPerChannel = 1_000
)

// A teamsRun is the measurement of -teams for one resource, in a new cluster with the default limits.
type teamsRun struct {
	*bench
	cluster    *daemons.Cluster
	nodes      build
	tls        *tls.Config // nil without TLS; the certificates are in the benchmark's directory
	principals map[string]daemons.Principal
	clients    map[string]*client.Client
	conns      []*grpc.ClientConn
	names      atomic.Int64
}

// cleanups are the commands that free what team A has of a resource.
//
//nolint:gochecknoglobals // a constant table
var cleanups = map[string]string{
	"sessions": "session revoke --principal a", "maps": "delete map --prefix a/", "map_bytes": "delete map --prefix a/",
	"channels": "delete channel --prefix a/", "channel_bytes": "purge --prefix a/",
}

// measureTeams has team A run into its default shares, and measures what the nodes and team B notice.
func (b *bench) measureTeams(ctx context.Context) error {
	t := table{texts: 2}
	t.add("resource", "team A", "seconds", "B p50 ms", "B p99 ms", "B max ms", "resident MiB")
	for resource := range strings.SplitSeq(b.teams, ",") {
		if cleanups[resource] == "" {
			return fmt.Errorf("-teams: unknown resource %q", resource)
		}
		if err := (&teamsRun{bench: b, nodes: b.builds[0]}).run(ctx, resource, &t); err != nil {
			return fmt.Errorf("%s: %w", resource, err)
		}
	}
	t.print(b.text)
	return nil
}

func (r *teamsRun) run(ctx context.Context, resource string, t *table) (err error) {
	var s system
	defer func() { err = errors.Join(err, s.close()) }()
	if err := r.start(ctx, &s, func(*daemons.Cluster) error { return nil }); err != nil {
		return err
	}
	idle := func() error {
		time.Sleep(phaseTime)
		return nil
	}
	for _, phase := range []struct {
		name string
		run  func() error
	}{
		{"fills its share", func() error { return r.leak(ctx, resource, 0) }},
		{"", func() error { return r.checkOthers(ctx, resource) }},
		{"", idle}, // the nodes finish their snapshots
		{"is quiet", idle},
		{"is refused in a loop", func() error { return r.leak(ctx, resource, phaseTime) }},
		{"is cleaned up", func() error { return r.administer(ctx, cleanups[resource]+" --yes", "") }},
		{"is quiet", idle},
	} {
		cells, err := r.measureDuring(ctx, time.Millisecond, phase.run)
		if err != nil {
			return err
		}
		if phase.name != "" {
			r.progress("%s: team A %s: %v", resource, phase.name, cells)
			t.add(append([]string{resource, phase.name}, cells...)...)
		}
	}
	return r.take(ctx, "a", resource)
}

// start calls prepare, starts the nodes and connects the teams. s stops them.
func (r *teamsRun) start(ctx context.Context, s *system, prepare func(*daemons.Cluster) error) error {
	file, principals, err := daemons.WriteTeams(r.dir, "{}")
	if err != nil {
		return err
	}
	dir, err := r.newDir("teams")
	if err != nil {
		return err
	}
	s.onClose(func() error { return os.RemoveAll(dir) })
	flags := []string{"--credentials-file", file, "--disk-stall-limit", "1m"} // all nodes share one disk
	transport := insecure.NewCredentials()
	if r.tls != nil {
		flags, transport = append(flags, "--cert-file", pemFile(r.dir, "node"), "--key-file", pemFile(r.dir, "node-key")), credentials.NewTLS(r.tls)
	}
	d, err := daemons.New(r.nodes.coordd, dir, nodes, flags...)
	if err == nil {
		d.UseTLS(r.tls)
		err = prepare(d)
	}
	if err == nil {
		err = d.Start(ctx)
	}
	if err != nil {
		return err
	}
	s.onClose(d.Stop)
	r.cluster, r.principals, r.clients = d, principals, map[string]*client.Client{}
	for team := range principals {
		c, err := r.dial(ctx, team, client.WithTTL(time.Minute))
		if err != nil {
			return err
		}
		r.clients[team] = c
		s.onClose(c.Close)
	}
	for _, n := range d.Nodes() {
		window := grpc.WithStaticStreamWindowSize(64 << 10) // a growing window would drain the node's buffers
		conn, err := grpc.NewClient(n.Client, grpc.WithTransportCredentials(transport), window)
		if err != nil {
			return err
		}
		r.conns = append(r.conns, conn)
		s.onClose(conn.Close)
	}
	return nil
}

// dial connects a new client of a team.
func (r *teamsRun) dial(ctx context.Context, team string, opts ...client.Option) (*client.Client, error) {
	transport := client.WithInsecure()
	if r.tls != nil {
		transport = client.WithTLS(r.tls)
	}
	return client.Dial(ctx, r.cluster.Target(), append(opts, transport, client.WithCredentialsFile(r.principals[team].TokenFile))...)
}

// jobsOf returns one of the channels that hold a team's backlog.
func jobsOf(c *client.Client, team string, i int) *client.Chan[[]byte] {
	return client.NewChan[[]byte](c, fmt.Sprint(team, "/jobs/", i), jobsPerChannel, client.WithCodec(client.Raw()))
}

// take has a team take some more of a resource.
func (r *teamsRun) take(ctx context.Context, team, resource string) error {
	c, i, raw := r.clients[team], int(r.names.Add(1)), client.WithCodec(client.Raw())
	switch resource {
	case "maps":
		return client.NewMap[int, int](c, fmt.Sprint(team, "/request/", i)).StoreContext(ctx, 1, 1)
	case "map_bytes":
		return client.NewMap[int, []byte](c, fmt.Sprint(team, "/request/", i), raw).StoreContext(ctx, 1, make([]byte, largeValue))
	case "channels":
		return client.NewChan[int](c, fmt.Sprint(team, "/reply/", i), 1).SendContext(ctx, 1)
	case "channel_bytes":
		return jobsOf(c, team, i/jobsPerChannel).SendContext(ctx, make([]byte, largeValue))
	}
	_, err := coordv1.NewSessionServiceClient(r.conns[i%len(r.conns)]).OpenSession(r.as(ctx, team), &coordv1.OpenSessionRequest{Ttl: durationpb.New(time.Hour)})
	return err
}

// as returns a context for gRPC calls of a team.
func (r *teamsRun) as(ctx context.Context, team string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+r.principals[team].Token)
}

// leak has team A take a resource in tight loops until its quota refuses, but at least for the given time.
func (r *teamsRun) leak(ctx context.Context, resource string, atLeast time.Duration) error {
	var working sync.WaitGroup
	began := time.Now()
	for range leakWorkers {
		working.Go(func() {
			for ctx.Err() == nil {
				if err := r.take(ctx, "a", resource); err != nil && strings.Contains(err.Error(), "(quota "+resource+")") && time.Since(began) >= atLeast {
					return
				}
			}
		})
	}
	working.Wait()
	return ctx.Err()
}

// checkOthers checks that team B and the administrator can still use the cluster, and that the status
// output reports team A's usage.
func (r *teamsRun) checkOthers(ctx context.Context, resource string) error {
	return errors.Join(r.take(ctx, "b", resource), r.take(ctx, "root", resource), r.administer(ctx, "status", "principal a has"))
}

// administer runs coordctl as the administrator. Its output must contain want.
func (r *teamsRun) administer(ctx context.Context, command, want string) error {
	args := append([]string{"--endpoints", r.cluster.Target(), "--token-file", r.principals["root"].TokenFile}, strings.Fields(command)...)
	if r.tls != nil {
		args = append([]string{"--cacert", pemFile(r.dir, "ca")}, args...)
	}
	out, err := exec.CommandContext(ctx, r.nodes.coordctl, args...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		return errors.Join(fmt.Errorf("coordctl %s: %s", command, out), err)
	}
	return nil
}

// measureDuring has team B lock and unlock while phase runs, with a pause between cycles. It returns the cells for the
// time, the latencies of Lock, and the memory of the largest node afterwards.
func (r *teamsRun) measureDuring(ctx context.Context, pause time.Duration, phase func() error) (cells []string, err error) {
	done, began := make(chan error, 1), time.Now()
	go func() { done <- phase() }()
	var latencies []time.Duration
	for mu := r.clients["b"].Mutex("b/lock"); err == nil && (len(done) == 0 || latencies == nil); time.Sleep(pause) {
		asked := time.Now()
		err = mu.Do(ctx, func(context.Context, client.Token) error {
			latencies = append(latencies, time.Since(asked))
			return nil
		})
	}
	if err = errors.Join(err, <-done); err != nil {
		return nil, err
	}
	took, largest := time.Since(began), int64(0)
	for _, n := range r.cluster.Nodes() {
		rss, err := rssOf(n.PID())
		if err != nil {
			return nil, err
		}
		largest = max(largest, rss)
	}
	s := summarize(latencies, took)
	return []string{
		fmt.Sprintf("%.0f", took.Seconds()), formatMilliseconds(s.P50), formatMilliseconds(s.P99), formatMilliseconds(slices.Max(latencies)),
		formatCount(float64(largest >> 20)),
	}, nil
}
