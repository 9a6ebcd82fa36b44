package display

import (
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// staleKeysAge is the age that an issuer's keys reach after three missed refreshes. The CoorddIssuerKeysOld
// alert uses the same threshold.
const staleKeysAge = 15 * time.Minute

// Expiry describes when a certificate expires, such as "expires in 3d" or "expired 5m ago".
func Expiry(c *coordv1.CertificateStatus) string {
	left := c.GetExpiresIn().AsDuration()
	if left < 0 {
		return "expired " + Duration(-left.Round(time.Second)) + " ago"
	}
	return "expires in " + Duration(left.Round(time.Second))
}

// CredentialProblems describes a node's overdue certificates and stale issuer keys, each with what to do.
func CredentialProblems(node string, certificates []*coordv1.CertificateStatus, issuers []*coordv1.IssuerStatus) (problems []string) {
	for _, c := range certificates {
		if c.GetRenewalOverdue() {
			problems = append(problems, fmt.Sprintf("%s: the %s port certificate or its CA %s; renew it", node, Sanitize(c.GetPort()), Expiry(c)))
		}
	}
	for _, i := range issuers {
		var problem string
		switch age := i.GetKeysAge(); {
		case age == nil:
			problem = "there are no keys for issuer " + Quote(i.GetName()) + ", so its tokens cannot be verified"
		case age.AsDuration() > staleKeysAge:
			problem = "the keys of issuer " + Quote(i.GetName()) + " have not been refreshed for " + Duration(age.AsDuration())
		default:
			continue
		}
		if i.GetError() != "" {
			problem += " (" + Sanitize(i.GetError()) + ")"
		}
		problems = append(problems, node+": "+problem+"; check the issuer and its entry in the credentials file")
	}
	return problems
}
