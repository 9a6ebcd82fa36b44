package etcd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

// beforeAndAfter runs a test once for each direction of a switch between plaintext and TLS.
func beforeAndAfter(t *testing.T, ids []string, test func(t *testing.T, w *testCluster, before, after *certs.Source)) {
	t.Helper()
	for _, direction := range []string{"on", "off"} {
		t.Run(direction, func(t *testing.T) {
			t.Parallel()
			w := newTestCluster(t, ids...)
			w.useTLS(newCredentials(t, "ca"))
			var before, after *certs.Source = nil, w.tls
			if direction == "off" {
				before, after = after, before
			}
			w.tls = before
			test(t, w, before, after)
		})
	}
}

func TestMemberRefusesToSwitchTLS(t *testing.T) {
	t.Parallel()
	beforeAndAfter(t, []string{"a", "b", "c"}, func(t *testing.T, w *testCluster, before, after *certs.Source) {
		w.startAll()
		dir := filepath.Join(w.dir, "a")
		testenv.Eventually(t, func() error {
			if err := CheckTLS(dir, after != nil); !errors.Is(err, ErrTLSChanged) {
				return fmt.Errorf("CheckTLS accepts the switch: %w", err)
			}
			return nil
		})
		testenv.Must(t, CheckTLS(dir, before != nil))
		w.stop("a")
		testenv.Must(t, os.Remove(filepath.Join(dir, schemeFile))) // releases up to 0.4.0 do not write it

		w.tls = after
		if m, err := w.tryStart("a", false); !errors.Is(err, ErrTLSChanged) {
			w.running["a"] = m
			t.Fatalf("Start returned %v, want ErrTLSChanged", err)
		}
		w.tls = before
		testenv.Must(t, CheckTLS(dir, before != nil))
		w.start("a", false)
		w.put("a", "1")
	})
}

func TestOnlyVoterSwitchesTLSAndGrows(t *testing.T) {
	t.Parallel()
	beforeAndAfter(t, []string{"a"}, func(t *testing.T, w *testCluster, _, after *certs.Source) {
		w.probe = func(context.Context, raftstore.Member) error { return nil }
		w.startAll()
		w.stop("a")
		testenv.Must(t, CheckTLS(filepath.Join(w.dir, "a"), after != nil))
		w.tls = after
		w.startAll()

		a, b := w.running["a"], raftstore.Member{ID: "b", Address: w.nextAddress()}
		w.members = append(w.members, b)
		testenv.Must(t, a.SetMember(t.Context(), b))
		testenv.Eventually(t, func() error {
			m, err := w.tryStart("b", true)
			if err == nil {
				w.running["b"] = m
			}
			return err
		})
		b.Voter = true
		testenv.Eventually(t, func() error { return a.SetMember(t.Context(), b) })
		w.put("b", "1")
		w.stop("a")
		w.stop("b")
		w.startAll()
	})
}
