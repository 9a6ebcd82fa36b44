package humanize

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
}

// NodeWarnings describes the problems of a node that need an operator's attention, each with what to
// do. coordctl status, coordctl top and the console all display these warnings.
func NodeWarnings(node string, r NodeReport) []string {
	warnings := CredentialProblems(node, r.GetCertificates(), r.GetIssuers())
	if failure := r.GetScheduledBackups().GetError(); failure != "" {
		warnings = append(warnings, "scheduled backups on "+node+" are failing: "+Sanitize(failure)+"; check that its --backup-dir is writable and has free space")
	}
	return warnings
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
