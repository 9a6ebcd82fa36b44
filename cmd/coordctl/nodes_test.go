package main

import (
	"bytes"
	"net"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/cli/clitest"
	"coordd.dev/internal/endpoint"
)

// If the endpoints belong to several clusters, each command refuses and names the clusters. With
// --cluster, only the endpoints of that cluster are used.
func TestEndpointsOfSeveralClusters(t *testing.T) {
	a, asked := clitest.StartSingleNode(t, "aaa")
	b, _ := clitest.StartSingleNode(t, "bbb")
	c, _ := clitest.StartSingleNode(t, "ccc")
	environ := []string{endpoint.EnvEndpoints + "=" + strings.Join([]string{a, b, c}, ",")}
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
	if got := <-asked; got != "aaa" {
		t.Errorf("the call named cluster %q", got)
	}
	if code := execute(t.Context(), []string{"--timeout", "60", "status"}, nil, &out, &errs, append(environ, endpoint.EnvCluster+"=bbb")); code != 0 {
		t.Errorf("status with COORD_CLUSTER: exit code %d: %s", code, &errs)
	}
	if code := execute(t.Context(), []string{"--timeout", "60", "--cluster", "ddd", "status"}, nil, &out, &errs, environ); code != app.ExitRefused {
		t.Errorf("status of a cluster that does not exist: exit code %d", code)
	}
	errs.Reset()
	code := execute(t.Context(), []string{"--endpoints", a + ",127.0.0.1:1", "--cluster", "ddd", "session", "ls"}, nil, &out, &errs, nil)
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
