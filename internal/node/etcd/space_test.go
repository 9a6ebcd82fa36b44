package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/testenv"
)

// fill writes large values until the database is full, and returns how many writes etcd
// acknowledged.
func fill(ctx context.Context, t *testing.T, m *Member, key func(i int) string) (written int) {
	t.Helper()
	padding := strings.Repeat("x", 256<<10)
	for {
		err := put(ctx, m, key(written), fmt.Sprintf("%d %s", written, padding))
		if errors.Is(err, rpctypes.ErrNoSpace) {
			return written
		}
		if err != nil {
			t.Fatal(err)
		}
		written++
	}
}

// awaitRoom waits until etcd accepts writes again.
func awaitRoom(ctx context.Context, t *testing.T, m *Member) {
	t.Helper()
	testenv.Eventually(t, func() error {
		err := put(ctx, m, "room", "")
		if err != nil && !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Fatal(err)
		}
		return err
	})
}

// wantNumber checks that the value of a key begins with one of some numbers.
func wantNumber(ctx context.Context, t *testing.T, m *Member, key string, numbers ...int) {
	t.Helper()
	var res *clientv3.GetResponse
	err := retry(ctx, func(ctx context.Context) (err error) {
		res, err = m.Client().Get(ctx, key)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(res.Kvs) != 1 {
		t.Fatalf("%s is missing", key)
	}
	value, _, _ := strings.Cut(string(res.Kvs[0].Value), " ")
	if n, err := strconv.Atoi(value); err != nil || !slices.Contains(numbers, n) {
		t.Fatalf("%s has the value %s, want one of %v", key, value, numbers)
	}
}

// A database that is full of old revisions accepts writes again by itself, and keeps the last
// acknowledged value.
func TestDatabaseFullOfHistory(t *testing.T) {
	w := newTestCluster(t, "a", "b", "c")
	w.quota = 16 << 20
	for _, m := range w.members {
		w.start(m.ID, false)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	m := w.running[w.leader()]
	written := fill(ctx, t, m, func(int) string { return "key" })
	awaitRoom(ctx, t, m)
	// etcd may apply a write although it reports that there is no space.
	wantNumber(ctx, t, m, "key", written-1, written)
}

// A database that is full of present data accepts writes again after a restart with a larger quota,
// and has lost nothing.
func TestDatabaseFullOfData(t *testing.T) {
	w := newTestCluster(t, "a")
	w.quota = 8 << 20
	w.start("a", false)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	key := func(i int) string { return fmt.Sprintf("key%d", i) }
	written := fill(ctx, t, w.running["a"], key)
	w.stop("a")
	// etcd compares the quota with the size of its last commit, which is up to 100 ms old, so a fast
	// disk gets much more than the quota.
	w.quota *= 16
	w.start("a", false)
	awaitRoom(ctx, t, w.running["a"])
	for i := range written {
		wantNumber(ctx, t, w.running["a"], key(i), i)
	}
}

func TestWorthDefragmenting(t *testing.T) {
	for name, test := range map[string]struct {
		fileMiB, usedMiB int64
		follower, leader bool
	}{
		"small file":                    {3000, 10, false, false},
		"purged":                        {5000, 10, true, false},
		"purged, larger file":           {7000, 10, true, true},
		"large state between snapshots": {7000, 2500, false, false},
		"large state near the quota":    {8000, 2500, true, true},
		"mostly in use":                 {8000, 5000, false, false},
	} {
		s := dbSize{test.fileMiB << 20, test.usedMiB << 20, DefaultQuota}
		if follower, leader := s.worthDefragmenting(false), s.worthDefragmenting(true); follower != test.follower || leader != test.leader {
			t.Errorf("%s: got %t for a follower and %t for the leader", name, follower, leader)
		}
	}
}
