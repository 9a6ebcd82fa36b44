package display

import coordv1 "coordd.dev/api/coord/v1"

// The roles of a member.
const (
	Leader   = "leader"
	Follower = "follower"
	NonVoter = "non-voter"
)

// A NodeReport is what a node reports about its own health: a StatusResponse or MemberDetails.
type NodeReport interface {
	GetCertificates() []*coordv1.CertificateStatus
	GetIssuers() []*coordv1.IssuerStatus
	GetScheduledBackups() *coordv1.ScheduledBackups
	GetRejectedFiles() []string
}

// NodeWarnings describes the problems of a node that need an operator's attention, each with what to
// do. coordctl status, coordctl top and the console all display these warnings.
func NodeWarnings(node string, r NodeReport) []string {
	warnings := CredentialProblems(node, r.GetCertificates(), r.GetIssuers())
	for _, kind := range r.GetRejectedFiles() {
		warnings = append(warnings, node+" has rejected "+rejectedFile(kind)+"; its log and coordd check say what to fix")
	}
	if failure := r.GetScheduledBackups().GetError(); failure != "" {
		warnings = append(warnings, "scheduled backups on "+node+" are failing: "+Sanitize(failure)+"; check that its --backup-dir is writable and has free space")
	}
	return warnings
}

// rejectedFile describes a kind of rejected file, and the consequence.
func rejectedFile(kind string) string {
	switch kind {
	case "credentials":
		return "its --credentials-file, so the previous tokens and rules still apply, and it cannot restart"
	case "issuer":
		return "the jwks_file or ca_file of an issuer, so the previous keys still apply"
	case "client_tls":
		return "its --cert-file, --key-file or --trusted-ca-file, so the previous certificates still apply"
	case "peer_tls":
		return "its --peer-cert-file, --peer-key-file or --peer-trusted-ca-file, so the previous certificates still apply, and it cannot restart"
	case "etcd":
		return "its password, certificate or CA file for etcd, so it may be unable to reconnect, and it cannot restart"
	case "config":
		return "its --config file, so the previous settings still apply, and it cannot restart"
	}
	return "its " + Quote(kind) + " file"
}

// MemberRole returns Leader, Follower or NonVoter.
func MemberRole(m *coordv1.Member) string {
	switch {
	case m.GetLeader():
		return Leader
	case m.GetVoter():
		return Follower
	}
	return NonVoter
}
