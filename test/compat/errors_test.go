package compat

import (
	"encoding/json"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// TestErrorsAcrossReleases provokes errors with each combination of a release's and the current coordctl and
// nodes. The exit code must be the same, and the node's cause and hint must reach the user.
func TestErrorsAcrossReleases(t *testing.T) {
	tested := needReleases(t, releases[2:]...)
	coordd, coordctl := present(t)
	all := []string{coordctl}
	for _, r := range tested {
		oldCoordd, oldCoordctl := daemons.BuildRelease(t, r.commit)
		all = append(all, oldCoordctl)
		t.Run(r.name, func(t *testing.T) { checkErrors(t, oldCoordd, r.machine, oldCoordctl, coordctl) })
	}
	t.Run(current, func(t *testing.T) { checkErrors(t, coordd, machine.Version, all...) })
}

func checkErrors(t *testing.T, node string, version uint64, coordctls ...string) {
	u := startUpgrade(t, node, "", nil)
	u.awaitVersion(version)
	_, err := u.client.Mutex("held").LockContext(u.ctx)
	testenv.Must(u.t, err)
	testenv.Must(u.t, u.client.Semaphore("sem", 2).Acquire(u.ctx, 1))
	for _, c := range []struct {
		args string
		code int
		text string
	}{
		{"session revoke 00000000000000ff", 3, `^[^:]+: [^:]*no such session; .*session`},
		{"member add 127.0.0.1:1", 5, `^member add 127.0.0.1:1: no node .*; start .*--join`},
		{"get lock missing", 3, `^get lock missing: nobody holds it.*; see coordctl get locks`},
		{"lock -n held -- true", 75, `^lock held: not acquired: held`},
		{"sem --limit 3 sem -- true", 125, `^sem sem: existing object differs: its limit is 2; .*--resize 3 sem$`},
		{"delete semaphore sem", 4, `^delete semaphore sem: would wait`},
		{"--cluster other get locks", 5, `wrong cluster: .*; .*COORD_CLUSTER`},
	} {
		for _, program := range coordctls {
			args := append([]string{"--endpoints", u.cluster.Nodes()[0].Client, "--timeout", "1m", "-o", "json"}, strings.Fields(c.args)...)
			out, err := exec.CommandContext(u.ctx, program, args...).CombinedOutput()
			lines := strings.Split(strings.TrimSpace(string(out)), "\n") // progress may precede the error
			var got struct{ Error string }
			if json.Unmarshal([]byte(lines[len(lines)-1]), &got) != nil || exitCodeOf(err) != c.code || !regexp.MustCompile(c.text).MatchString(got.Error) {
				t.Errorf("%s %s against %s: %v: %s\nwant exit code %d and %s", program, c.args, node, err, out, c.code, c.text)
			}
		}
	}
}
