package drill

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

const (
	oldRelease = "b101c7f6" // 0.5.0
	oldVersion = 11         // its state machine version

	leaseTTL      = 20 * time.Second // of all programs; with the default, a busy machine can make them lose their holds
	rejectionTime = 3 * time.Second  // how long the cluster rejects calls; enough for several retries
)

func TestOperations(t *testing.T) {
	skipUnlessFull(t)
	testenv.Needs(t, "python3", "node")
	runBesideIdentity(t)
	old, _ := daemons.BuildRelease(t, oldRelease)
	w := &workload{site: newSite(t)}
	w.startProxy()
	t.Cleanup(w.closeDriver)
	checkNodeUsage := w.recordColdUsage()

	w.startNodes(old)
	w.awaitNodes(func(n nodeStatus) bool { return n.Ready && n.Version == oldVersion })
	w.startRound() // creates the objects that the programs observe
	w.programs = w.startPrograms("app", "")
	w.checkKept()
	var usageChecks []func()
	for _, p := range w.programs {
		usageChecks = append(usageChecks, p.recordUsage())
	}

	// The operations that replace the nodes come first, so that they cannot hide what the others leak.
	began := time.Now()
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"token rotation before the upgrade", w.rotateToken},
		{"rolling upgrade", w.upgrade},
		{"restore", w.restore},
		{"token rotation", w.rotateToken},
		{"CA rotation", w.rotateCA},
		{"quota", w.exhaustQuota},
		{"revocation", w.revoke},
	} {
		t.Logf("%v: %s", time.Since(began).Round(time.Second), step.name)
		step.run()
	}

	for _, check := range usageChecks {
		check()
	}
	w.stopClients()
	checkNodeUsage()

	// The nodes are now warm, so a second pass can detect much smaller leaks.
	checkNodeUsage = w.recordWarmUsage()
	w.restartClients()
	w.rotateToken()
	w.exhaustQuota()
	w.revoke()
	w.stopClients()
	checkNodeUsage()
}

// stopClients leaves the nodes without sessions and client connections.
func (w *workload) stopClients() {
	for _, p := range w.programs {
		testenv.Must(w.t, p.Kill())
	}
	w.closeDriver()
	testenv.Must(w.t, w.nginx.Terminate())
	w.ctl("session revoke --principal app --now --yes")
}

func (w *workload) restartClients() {
	w.nginx.StartListening(w.t, w.httpAddr)
	w.skipOutput()
	w.startRound()
	for _, p := range w.programs {
		p.start()
	}
	w.finishRound(false)
	w.checkRenewed()
}

// checkRenewed checks that the holds outlast the leases that they had at the last restart. It also waits for at
// least one long poll, after which a standby that uses HTTP knows that it is established.
func (w *workload) checkRenewed() {
	time.Sleep(max(leaseTTL-time.Since(w.restarted), leaseTTL/2))
	w.skipOutput()
	for _, p := range w.programs {
		p.checkHolds(true)
	}
}

func (w *workload) rotateToken() {
	file := w.round() + ".token"
	next := w.ctl("token new " + file)
	w.hashes["app"] += "," + next
	w.writeCredentials("{}")
	const probe = "--endpoints %s --token-file %s can-i read map app/config"
	for _, n := range w.Nodes() {
		w.awaitSuccess(fmt.Sprintf(probe, n.Client, file))
	}
	w.write("old.token", w.read("app.token"))
	w.write("app.token", w.read(file))
	w.hashes["app"] = next
	w.writeCredentials("{}")
	for _, n := range w.Nodes() {
		w.awaitRejection(fmt.Sprintf(probe, n.Client, "old.token"), "token: not known")
	}
	w.checkKept()
}

func (w *workload) rotateCA() {
	w.newCA("next")
	for _, step := range []func(){
		func() { w.write("ca.pem", w.read("first/ca.pem")+w.read("next/ca.pem")) },
		func() { w.installCertificates("next") },
		func() { w.write("ca.pem", w.read("next/ca.pem")) },
	} {
		step()
		testenv.Must(w.t, w.nginx.Terminate()) // unlike a reload, this makes every client reconnect
		w.nginx.StartListening(w.t, w.httpAddr)
		w.restart(w.Nodes()[0])
		w.checkKept()
	}
	const probe = " --timeout 1s map get app/config round"
	w.awaitRejection("--cacert first/ca.pem"+probe, "untrusted CA")
	w.awaitRejection("--cert first/client-admin.pem --key first/client-admin-key.pem --endpoints "+w.grpcAddrs+probe, "Bad Request")
}

func (w *workload) upgrade() {
	for _, n := range w.Nodes() {
		n.Binary = w.coordd
		w.restart(n)
	}
	w.awaitNodes(func(n nodeStatus) bool { return n.Version == machine.Version })
	w.checkKept()
}

// withQuota calls f while the programs are far over their quota, and lifts the quota a little later.
func (w *workload) withQuota(f func()) {
	const probe = "--token-file app.token --timeout 2s lock -n app/probe -- true"
	w.writeCredentials(`{"sessions": 1, "holds": 1, "leaderships": 1, "waits": 1}`)
	w.awaitRejection(probe, " of 1 ")
	f()
	time.Sleep(rejectionTime)
	w.writeCredentials("{}")
	w.awaitSuccess(probe)
}

// exhaustQuota starts a round under the quota, so that workers and standbys are rejected when they wait again.
func (w *workload) exhaustQuota() {
	w.withQuota(w.startRound)
	w.finishRound(true)
	w.checkRenewed()
}

// revoke revokes all sessions of the programs while a quota prevents their replacement.
func (w *workload) revoke() {
	w.withQuota(func() {
		w.ctl("session revoke --principal app --yes")
		w.awaitLoss()
	})
	w.checkReacquired()
}

func (w *workload) restore() {
	old := w.awaitNodes(isReady).Cluster
	unpinned, pinned := w.programs, w.startPrograms("pinned", old)
	w.programs = slices.Concat(unpinned, pinned)
	w.checkKept()
	w.checkRenewed()
	w.ctl("map put backup state saved")
	w.ctl("snapshot save coordd.backup")
	w.ctl("map put backup state discarded")

	w.killNodes()
	w.awaitLoss()
	w.startNodes(w.coordd, "--await-restore")
	restored := w.awaitNodes(func(n nodeStatus) bool { return n.Cluster != "" && n.Cluster != old }).Cluster
	w.ctl("snapshot restore coordd.backup")
	w.programs = unpinned
	time.Sleep(rejectionTime)
	w.ctl("snapshot skip-wait") // safe, because every holder has stopped
	w.checkReacquired()
	if got := strings.TrimSpace(w.ctl("map get backup state")); got != "saved" {
		w.t.Errorf("the restored value is %q, want saved", got)
	}
	w.awaitRejection("--cluster "+old+" --endpoints "+w.grpcAddrs+" map get backup state", restored)
	w.checkRefusal(pinned, restored)
}

// checkRefusal checks that the pinned programs are still running but do not use the restored cluster, and stops them.
func (w *workload) checkRefusal(pinned []*program, restored string) {
	for _, p := range pinned {
		if p.library {
			testenv.Must(w.t, p.Signal(syscall.SIGUSR2))
			p.await("^ping .*" + restored)
		}
	}
	if sessions := w.ctl("session ls -o json"); strings.Contains(sessions, "pinned") {
		w.t.Errorf("pinned programs have sessions in the restored cluster: %s", sessions)
	}
	for _, p := range pinned {
		if strings.Contains(p.output(), w.round()) {
			w.t.Errorf("%s read from the restored cluster", p.Name)
		}
		if !p.oneShot {
			testenv.Must(w.t, p.Kill())
		}
	}
}
