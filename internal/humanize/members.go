package humanize

import coordv1 "coordd.dev/api/coord/v1"

// The roles of a member.
const (
	Leader   = "leader"
	Follower = "follower"
	NonVoter = "non-voter"
)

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
