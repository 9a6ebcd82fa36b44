package admin

import (
	"cmp"
	"slices"
	"time"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
	"coordd.dev/internal/rpc/certs"
)

type certificateJSON struct {
	Port           string `json:"port"`
	ExpiresIn      string `json:"expires_in"` // negative after expiry
	RenewalOverdue bool   `json:"renewal_overdue"`
}

type issuerJSON struct {
	Name    string `json:"name"`
	KeysAge string `json:"keys_age,omitempty"` // omitted if the node has no keys
	Error   string `json:"error,omitempty"`
}

func (v *nodeJSON) fillCredentials() {
	for _, c := range v.response.GetCertificates() {
		v.Certificates = append(v.Certificates, certificateJSON{c.GetPort(), c.GetExpiresIn().AsDuration().Round(time.Second).String(), c.GetRenewalOverdue()})
	}
	for _, i := range v.response.GetIssuers() {
		issuer := issuerJSON{Name: i.GetName(), Error: i.GetError()}
		if age := i.GetKeysAge(); age != nil {
			issuer.KeysAge = age.AsDuration().Round(time.Second).String()
		}
		v.Issuers = append(v.Issuers, issuer)
	}
}

// hasExpiredCertificate reports whether the TLS handshake failed because the node's certificate has
// expired or is not valid yet.
func (v *nodeJSON) hasExpiredCertificate() bool {
	return v.err != nil && certs.ParseFault(v.err.Error()) == certs.FaultExpired
}

// issuerTable writes a table of how recently each node fetched each issuer's keys. It writes nothing if there
// are no issuers.
func issuerTable(t *app.Table, nodes []nodeJSON) {
	if !slices.ContainsFunc(nodes, func(v nodeJSON) bool { return len(v.Issuers) > 0 }) {
		return
	}
	t.Row()
	t.Row("NAME", "ISSUER", "KEYS", "LAST ERROR")
	for _, v := range nodes {
		for _, i := range v.Issuers {
			keys := "none"
			if i.KeysAge != "" {
				keys = "fetched " + i.KeysAge + " ago"
			}
			t.Row(v.label(), display.Quote(i.Name), keys, cmp.Or(display.Sanitize(i.Error), "-"))
		}
	}
}
