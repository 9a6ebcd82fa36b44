package main

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/rpc/endpoint"
)

// If the endpoints belong to several clusters, each command refuses and names the clusters. With
// --cluster, only the endpoints of that cluster are used.
func TestEndpointsOfSeveralClusters(t *testing.T) {
	a, asked := clitest.StartSingleNode(t, "aaa")
	b, _ := clitest.StartSingleNode(t, "bbb")
	c, _ := clitest.StartSingleNode(t, "ccc")
	environ := []string{endpoint.EnvEndpoints + "=" + strings.Join([]string{a, b, c}, ",")}

	// Only endpoints that respond within 100 ms of each other are compared (rule B9). In a bubble, the clock stands
	// still while a connection is open, so all of them do. The goroutines of package signal must start outside it.
	_, stop := signal.NotifyContext(t.Context(), syscall.SIGHUP)
	stop()
	synctest.Test(t, func(t *testing.T) {
		for command, want := range map[string]int{
			"lock x -- true": app.ExitCoordctl, "elect x -- true": app.ExitCoordctl,
			"status": app.ExitRefused, "session ls": app.ExitRefused, "send x y": app.ExitRefused, "elect --observe x": app.ExitRefused,
		} {
			var out, errs bytes.Buffer
			code := execute(t.Context(), append([]string{"--timeout", "60"}, strings.Fields(command)...), nil, &out, &errs, environ)
			if code != want {
				t.Errorf("%s: exit code %d, want %d", command, code, want)
			}
			for _, part := range []string{"3 clusters", "aaa at " + a, "bbb at " + b, "ccc at " + c, "COORD_CLUSTER"} {
				if !strings.Contains(errs.String(), part) {
					t.Errorf("%s: %q does not contain %q", command, &errs, part)
				}
			}
		}
		var out, errs bytes.Buffer
		if code := execute(t.Context(), []string{"--timeout", "60", "--cluster", "aaa", "session", "ls"}, nil, &out, &errs, environ); code != 0 {
			t.Fatalf("exit %d: %s", code, &errs)
		}
		if code := execute(t.Context(), []string{"--timeout", "60", "status"}, nil, &out, &errs, append(environ, endpoint.EnvCluster+"=bbb")); code != 0 {
			t.Errorf("status with COORD_CLUSTER: exit code %d: %s", code, &errs)
		}
		if code := execute(t.Context(), []string{"--timeout", "60", "--cluster", "ddd", "status"}, nil, &out, &errs, environ); code != app.ExitRefused {
			t.Errorf("status of a cluster that does not exist: exit code %d", code)
		}
	})
	if got := <-asked; got != "aaa" {
		t.Errorf("the call named cluster %q", got)
	}
	var out, errs bytes.Buffer
	code := execute(t.Context(), []string{"--timeout", "60", "--endpoints", a + ",127.0.0.1:1", "--cluster", "ddd", "session", "ls"}, nil, &out, &errs, nil)
	if code != app.ExitUnavailable || !strings.Contains(errs.String(), "127.0.0.1:1 (other endpoints do not belong to cluster ddd)") {
		t.Errorf("with an endpoint that does not answer: exit code %d: %s", code, &errs)
	}
}

// Calls to nodes never go through a proxy of the environment.
func TestNoProxy(t *testing.T) {
	node, _ := clitest.StartSingleNode(t, "aaa")
	_, port, _ := net.SplitHostPort(node)
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	asked := make(chan struct{})
	go func() { // ends with Close
		defer close(asked)
		for {
			conn, err := proxy.Accept()
			if err != nil {
				return
			}
			t.Error("coordctl asked the proxy")
			_ = conn.Close()
		}
	}()
	t.Cleanup(func() { _ = proxy.Close(); <-asked })
	testscript.Run(t, testscript.Params{
		Dir: "testdata/proxy", Cmds: scriptCommands(),
		Setup: func(env *testscript.Env) error {
			env.Setenv("PROXY", proxy.Addr().String())
			env.Setenv("PORT", port)
			return setup(node)(env)
		},
	})
}

// A slowMember is a node that tells the test of each call of Status, and answers when the test allows it.
type slowMember struct {
	coordv1.UnimplementedClusterServiceServer
	status        *coordv1.StatusResponse
	asked, answer chan struct{}
}

func (n slowMember) Status(context.Context, *coordv1.StatusRequest) (*coordv1.StatusResponse, error) {
	n.asked <- struct{}{}
	<-n.answer
	return n.status, nil
}

// A member has two seconds to answer. The time in which coordctl itself does not run is not counted.
func TestStatusSurvivesOwnStall(t *testing.T) {
	t.Parallel()
	start := func(status *coordv1.StatusResponse) (slowMember, string) {
		n := slowMember{status: status, asked: make(chan struct{}, 10), answer: make(chan struct{})}
		return n, clitest.Serve(t, func(s *grpc.Server) { coordv1.RegisterClusterServiceServer(s, n) })
	}
	member, address := start(&coordv1.StatusResponse{ClusterId: "aaa", NodeId: "id2", Ready: true})
	first, target := start(&coordv1.StatusResponse{
		ClusterId: "aaa", NodeId: "id1", Ready: true, Leading: true, Members: []*coordv1.Member{{Id: "id1"}, {Id: "id2", ClientAddress: address}},
	})
	close(first.answer)
	var out bytes.Buffer
	cmd := coordctl(target, "status")
	cmd.Stdout = &out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	<-member.asked
	err := cmd.Process.Signal(syscall.SIGSTOP)
	time.Sleep(3 * time.Second)
	err = errors.Join(err, cmd.Process.Signal(syscall.SIGCONT))
	time.Sleep(100 * time.Millisecond) // so that a limit that is over would end the call first
	close(member.answer)
	if err := errors.Join(err, cmd.Wait()); err != nil || !strings.Contains(out.String(), "2 of 2 nodes are ready") {
		t.Errorf("%v\n%s", err, &out)
	}
}
