package compat

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/testenv"
)

// The principals of a recording. Each one's token is its name.
const (
	admin = "admin"  // its quota is in the snapshot, and is raised in the log
	teamA = "team-a" // its quota is in the snapshot
	teamB = "team-b" // has half of the cluster's quota, which is in the snapshot
)

// The recorded quotas, as numbers of maps. Existing recordings depend on these values.
const (
	clusterMaps     = 20
	teamAMaps       = 3
	adminMaps       = 1
	raisedAdminMaps = 3
)

// credentials returns the contents of a credentials file in which admin may have the given number of maps.
func credentials(adminQuota int) []byte {
	principal := func(name, verbs, limits string) string {
		return fmt.Sprintf(`  {"name": %q, "tokens": [{"sha256": "%x"}],
   "rules": [{"kind": "*", "name": "*", "verbs": [%s]}], "quota": {%s}}`, name, sha256.Sum256([]byte(name)), verbs, limits)
	}
	return fmt.Appendf(nil, "{\"cluster_quota\": {\"maps\": %d}, \"principals\": [\n%s,\n%s,\n%s\n]}\n", clusterMaps,
		principal(admin, `"admin"`, fmt.Sprint(`"maps": `, adminQuota)),
		principal(teamA, `"read", "acquire"`, fmt.Sprint(`"maps": `, teamAMaps)),
		principal(teamB, `"read", "acquire"`, ""))
}

// recordedCredentials returns the contents of a recording's credentials file, or nil if it has none.
func recordedCredentials(t *testing.T, commit string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", commit, "credentials.json"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return text
}

// as returns an api that authenticates as a principal. If the node has no credentials file, it returns a.
func (a *api) as(principal string) *api {
	if a.credentialsFile == "" {
		return a
	}
	other := *a
	other.principal = principal
	other.ctx = metadata.NewOutgoingContext(a.ctx, metadata.Pairs("authorization", "Bearer "+principal))
	return &other
}

// tokenFile writes the principal's token to a new file, and returns its path.
func (a *api) tokenFile() string {
	file := filepath.Join(a.t.TempDir(), "token")
	writeFile(a.t, file, []byte(a.principal))
	return file
}

// fillQuotas makes the replay of the log depend on the stored quotas. They cannot be checked by asking a node,
// because a new leader overwrites them with those of its credentials file. But the node first replays the log,
// so if it has lost or misread a quota, it ends up with a different set of maps.
func (a *api) fillQuotas(first *coordv1.Lease) {
	a.exhaustQuota(first, "raised", raisedAdminMaps)
	for principal, limit := range map[string]int64{teamA: teamAMaps, teamB: clusterMaps / 2} {
		team := a.as(principal)
		team.exhaustQuota(team.open(principal), principal, limit)
	}
}

// awaitQuota waits until the principal's quota of maps is limit, and returns how many it owns. It must own at least one.
func (a *api) awaitQuota(limit int64) (used int64) {
	testenv.Eventually(a.t, func() error {
		report := must(a, a.usage.GetUsage, &coordv1.GetUsageRequest{Principal: a.principal})
		for _, c := range report.GetClients() {
			for _, r := range c.GetResources() {
				if r.GetResource() == "maps" && r.GetLimit() == limit {
					used = r.GetUsed()
					return nil
				}
			}
		}
		return fmt.Errorf("the usage is %v, want a quota of %d maps", report.GetClients(), limit)
	})
	return used
}

// exhaustQuota creates maps until the principal's quota refuses one.
func (a *api) exhaustQuota(lease *coordv1.Lease, prefix string, limit int64) {
	for i := range limit - a.awaitQuota(limit) {
		must(a, a.maps.Update, storeRequest(lease, fmt.Sprint(prefix, "/", i), "key"))
	}
	a.wantOverQuota(lease, prefix, limit)
}

// wantOverQuota makes, or retries, the last call of exhaustQuota, and checks that the refusal reports limit.
func (a *api) wantOverQuota(lease *coordv1.Lease, prefix string, limit int64) {
	a.t.Helper()
	_, err := a.maps.Update(a.ctx, storeRequest(lease, prefix+"/refused", "key"))
	want := fmt.Sprintf("%d of %d maps", limit, limit)
	if status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), want) {
		a.t.Fatalf("create %s/refused: %v, want a refusal with %q", prefix, err, want)
	}
}

// wantQuotasInBackup checks the quotas in a backup file. A restore reads them, but keeps those of the new cluster.
func wantQuotasInBackup(t *testing.T, file string) {
	t.Helper()
	want := map[quota.Client]quota.Quota{
		quota.Cluster:          {Limits: quota.Amounts{quota.Maps: clusterMaps}},
		quota.Principal(admin): {Limits: quota.Amounts{quota.Maps: raisedAdminMaps}, Admin: true},
		quota.Principal(teamA): {Limits: quota.Amounts{quota.Maps: teamAMaps}},
	}
	got := maps.Collect(loadBackup(t, file).Ledger().Quotas())
	cluster := got[quota.Cluster]
	cluster.Limits[quota.ResultBytes] = 0 // depends on the host that took the backup
	got[quota.Cluster] = cluster
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the quotas in the backup differ (-recorded +now):\n%s", diff)
	}
}
