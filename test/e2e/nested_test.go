package main

import (
	"os"
	"strings"
	"testing"

	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/testenv"
)

const otherClusterWarning = "the outer coordctl uses a different one"

// runNested runs inner under a coordctl that gets outerTarget as a flag. The environment has innerTarget.
func runNested(t *testing.T, outerTarget, outer, innerTarget, inner string) string {
	t.Helper()
	cmd := coordctl(outerTarget, append(strings.Fields(outer), "--", "sh", "-c", inner)...)
	cmd.Env = append(os.Environ(), endpoint.EnvEndpoints+"="+innerTarget, envPatient+"=yes")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s -- %s: %v: %s", outer, inner, err, out)
	}
	return string(out)
}

func TestNestedCommandWarnsOfOtherCluster(t *testing.T) {
	a, b := newCluster(t).Target(), newCluster(t).Target()
	testenv.Must(t, coordctl(a, "send", "--capacity", "1", "x", "element").Run())
	for _, outer := range []string{
		"lock x", "sem --limit 1 x", "elect x", "once x", "shards --count 1 set", "recv --ack x", "limit --rate 1/s x", "waitgroup run x",
	} {
		if out := runNested(t, a, outer, b, "coordctl lock y -- true"); strings.Count(out, otherClusterWarning) != 1 {
			t.Errorf("%s: want one warning, got %q", outer, out)
		}
	}
	if out := runNested(t, a, "lock x", b, "coordctl map put m k v"); !strings.Contains(out, otherClusterWarning) {
		t.Errorf("map put: want a warning, got %q", out)
	}
	if err := coordctl(b, "map", "get", "m", "k").Run(); err != nil {
		t.Errorf("the nested command did not use its own endpoints: %v", err)
	}
}

func TestNestedCommandInSameClusterIsSilent(t *testing.T) {
	a, b := newCluster(t).Target(), newCluster(t).Target()
	for _, tt := range []struct{ target, inner string }{
		{a, "coordctl lock y -- true"},
		{strings.Replace(a, "127.0.0.1", "localhost", 1), "coordctl lock y -- true"},
		{b, "coordctl --endpoints " + a + " lock y -- true"},
		{b, "unset COORD_OUTER_CLUSTER; coordctl lock y -- true"},
		{b, "coordctl --help"},
	} {
		if out := runNested(t, a, "lock x", tt.target, tt.inner); strings.Contains(out, otherClusterWarning) {
			t.Errorf("%+v: %s", tt, out)
		}
	}
}
