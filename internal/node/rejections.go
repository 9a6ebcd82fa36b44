package node

import (
	"maps"
	"slices"
	"time"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/oidc"
)

// A node that cannot use a changed file continues with the previous content. It then accepts tokens that the operator
// has removed, or cannot restart. This file tracks such rejections, so that the node's status and metrics can show them.

const (
	fileCheckInterval = time.Second

	// rejectionDelay is how long a file may be unusable before the node reports it. A rotation replaces several files,
	// which do not match until it is complete.
	rejectionDelay = 10 * time.Second
)

// A reloadedFile is a file that the node rereads while it runs, or a set of files that are valid only together.
type reloadedFile struct {
	kind  telemetry.File
	check func() error // reloads the file if necessary, and returns why it is unusable
	since time.Time    // when check began to fail, or zero
}

// reloadedFiles returns the files that this node's settings name.
func (n *Node) reloadedFiles() (files []*reloadedFile) {
	add := func(kind telemetry.File, check func() error) {
		files = append(files, &reloadedFile{kind: kind, check: check})
	}
	if n.rights != nil {
		add(telemetry.CredentialsFile, n.rights.Reload)
		add(telemetry.IssuerFiles, n.checkIssuerFiles)
	}
	if source := n.tls.certificates[telemetry.ClientPort]; source != nil {
		add(telemetry.ClientTLSFiles, source.Rejection)
	}
	if source := n.tls.certificates[telemetry.PeerPort]; source != nil {
		add(telemetry.PeerTLSFiles, source.Rejection)
	}
	if n.cfg.usesExternalEtcd() {
		add(telemetry.EtcdFiles, n.cfg.Etcd.checkFiles)
	}
	if n.cfg.source != nil {
		add(telemetry.ConfigFile, n.cfg.source.rejection)
	}
	return files
}

// checkIssuerFiles returns an error if the node still uses an issuer's old keys, and a jwks_file or ca_file is unusable.
// An issuer without keys is reported as such.
func (n *Node) checkIssuerFiles() error {
	if !slices.ContainsFunc(n.issuers(), func(s oidc.Status) bool { return s.Err != nil && !s.Fetched.IsZero() }) {
		return nil
	}
	return n.rights.CheckIssuerFiles()
}

// checkFiles checks each file, and publishes the result in n.rejections.
func (n *Node) checkFiles(files []*reloadedFile) {
	before, after := n.fileRejections(), make(map[string]bool)
	for _, f := range files {
		err, kind := f.check(), f.kind.String()
		if err == nil {
			f.since = time.Time{}
		} else if f.since.IsZero() {
			f.since = time.Now()
		}
		after[kind] = err != nil && time.Since(f.since) >= rejectionDelay
		switch {
		case after[kind] && !before[kind]:
			n.logger.Error("a changed file is still unusable; fix it before this node restarts", "kind", kind, "err", err)
		case before[kind] && !after[kind]:
			n.logger.Info("a rejected file is usable again", "kind", kind)
		}
	}
	n.rejections.Store(&after)
}

// fileRejections reports, for each kind of file that the node reloads, whether it is rejected. The caller must not
// modify the result.
func (n *Node) fileRejections() map[string]bool {
	if m := n.rejections.Load(); m != nil {
		return *m
	}
	return nil
}

// rejectedFiles returns the kinds of file that are rejected, in alphabetical order.
func (n *Node) rejectedFiles() []string {
	rejected := n.fileRejections()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(rejected)), func(kind string) bool { return !rejected[kind] })
}
