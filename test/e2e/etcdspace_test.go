package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// Another program uses half of etcd's quota, and one value is rewritten until its history would fill the rest.
func TestHistoryCannotFillEtcd(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	const quota = 128 << 20
	ctx := testContext(t)
	e := startEtcd(ctx, t, 1, nil, "--quota-backend-bytes", fmt.Sprint(quota), "--auto-compaction-retention", "5m")
	other, err := clientv3.New(clientv3.Config{Endpoints: e.Endpoints()})
	testenv.Must(t, err)
	defer other.Close()
	put := func(key int) {
		_, err := other.Put(ctx, fmt.Sprint("other/", key), strings.Repeat("x", 1<<20))
		testenv.Must(t, err)
	}
	for i := range 64 {
		put(i)
	}
	c := daemons.StartForTest(t, 1, onEtcd(e, "--etcd-quota-bytes", fmt.Sprint(quota))...)
	cl := dial(ctx, t, c)
	lock(ctx, t, cl, "held")
	testenv.Must(t, client.NewChan[int](cl, "jobs", 1).SendContext(ctx, 1))
	rewrite := func() error {
		return client.NewMap[string, string](cl, "m").StoreContext(ctx, "k", strings.Repeat("x", 60_000))
	}
	for err == nil {
		err = rewrite()
	}
	if !errors.Is(err, client.ErrLimit) || !strings.Contains(err.Error(), "etcd is low on space") {
		t.Fatalf("the writes ended with %v", err)
	}

	put(64)
	_, compacted := other.Get(ctx, "other/0", clientv3.WithRev(1))
	_, purged := coordctl(ctx, t, c, "purge", "--yes", "jobs")
	_, saved := coordctl(ctx, t, c, "snapshot", "save", filepath.Join(t.TempDir(), "backup"))
	metrics, err := httpCall(ctx, http.MethodGet, c.Nodes()[0].Admin+"/metrics", "", "")
	testenv.Must(t, compacted, purged, saved, err)
	status, _ := coordctl(ctx, t, c, "status")
	for _, want := range []string{
		"DEGRADED", "etcd is low on space", "MB of 134.2 MB", `coord_etcd_member{member="`, `coord_quota_used{client="cluster",resource="etcd_database_bytes"}`,
	} {
		if !strings.Contains(status+string(metrics), want) {
			t.Errorf("neither the metrics nor the status contain %q:\n%s", want, status)
		}
	}
	if second := dial(ctx, t, c); isFree(ctx, t, second, "held") || !isFree(ctx, t, second, "free") {
		t.Error("a lock was lost, or a new one was not granted")
	}

	testenv.Must(t, e.Members()[0].Compact(ctx))
	for written, retry := 0, time.Tick(100*time.Millisecond); written < 300; {
		if err := rewrite(); errors.Is(err, client.ErrLimit) {
			<-retry
		} else {
			testenv.Must(t, err)
			written++
		}
	}
}
