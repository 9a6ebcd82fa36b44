package world

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"

	"coordd.dev/test/cluster-sim/trial"
)

// enableTLS restarts the nodes of a plaintext cluster with the flags of docs/security.md. Nodes with and without peer
// TLS cannot communicate, so the majority changes sides. Embedded etcd needs peer TLS from the start.
func (w *world) enableTLS() {
	w.newCluster()
	peerTLS := w.plan.engine == trial.EmbeddedEtcd || w.choices.IntN(3) == 0
	for _, s := range w.servers {
		s.security.peerTLS = peerTLS
	}
	w.awaitFormation()
	w.rollOut("mutual TLS", security{clientTLS: true, peerTLS: true, certAuth: true})
}

// enableRights follows docs/kubernetes.md: each node gets a credentials file, and stops requiring client certificates.
func (w *world) enableRights() {
	w.newCluster()
	certAuth := w.choices.IntN(3) != 0
	for _, s := range w.servers {
		s.security.rights, s.security.certAuth = false, certAuth
	}
	w.awaitFormation()
	w.rollOut("access control", security{clientTLS: true, peerTLS: true, rights: true})
}

func (w *world) rollOut(name string, flags security) {
	for _, s := range w.shuffled(w.servers) {
		s.security = flags
		w.restartNode(s)
		w.checkpoint("%s has %s", s.host, name)
	}
}

// replaceCA follows docs/security.md. Unlike in rotateCA, each node has its own files.
func (w *world) replaceCA() {
	old, next := w.credentials.ca, w.newCA()
	both := slices.Concat(old.Cert, next.Cert)
	w.newCluster()
	for _, s := range w.servers {
		s.security = security{clientTLS: true, peerTLS: true, certAuth: true, filePrefix: s.host + "-"}
		w.deploy(s.security.filePrefix+caFile, old.Cert)
		w.deploy(s.security.filePrefix+nodeCertFile, w.issue(old, "node", s.host))
	}
	w.awaitFormation()
	deploy := func(text, file string, content func(host string) []byte) {
		for _, s := range w.shuffled(w.servers) {
			w.deploy(s.security.filePrefix+file, content(s.host))
			w.pass(reloadTime, 0)
			w.checkpoint("%s %s", s.host, text)
		}
		w.restartNode(oneOf(w.choices, w.servers...))
	}
	trust := func(text string, cas []byte) {
		w.deploy(caFile, cas)
		deploy(text, caFile, func(string) []byte { return cas })
		w.eventually("procedures finish", func() error {
			if !w.engine.trusts(cas) {
				return errors.New("an etcd member has not loaded the new CAs")
			}
			return nil
		})
	}
	nextAdmin := w.newCaller("an administrator with the next CA", adminPrincipal, next)
	w.witness.callers = []*caller{w.witness.admin, nextAdmin}
	trust("trusts both CAs", both)
	w.witness.admin = nextAdmin
	deploy("has a new certificate", nodeCertFile, func(host string) []byte { return w.issue(next, "node", host) })
	trust("trusts only the next CA", next.Cert)
	w.checkpoint("the CA has been replaced")
}

// upgradeNodes follows docs/upgrading.md. All nodes run the current code, so a node with --manual-upgrade stands in
// for one with the old binary: both prevent the automatic switch. In a reversible upgrade, the nodes keep the flag.
func (w *world) upgradeNodes() {
	w.newCluster()
	w.awaitFormation()
	// With an external etcd, a node that is down is not a member, and cannot prevent the automatic switch.
	reversible := w.choices.IntN(2) == 0 || w.plan.engine == trial.ExternalEtcd
	for _, s := range w.shuffled(w.servers) {
		w.insist("the version switches last", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			return checkVersion(ctx, conn, w.plan.firstVersion())
		})
		s.manualUpgrade = reversible
		w.restartNode(s)
		w.checkpoint("%s is upgraded", s.host)
	}
	if reversible {
		w.insist("procedures finish", w.finishUpgrade)
		w.checkpoint("the upgrade is finished")
	}
	w.insist("procedures finish", checkUpgraded)
}
