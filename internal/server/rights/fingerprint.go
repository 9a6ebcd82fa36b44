package rights

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
)

// Fingerprint returns a short hash of the current principals and issuers, so that nodes can compare their files.
func (r *Rights) Fingerprint() string { return r.policy().fingerprint }

// fingerprint returns a short hash of the file's content. It ignores comments, layout, local paths, quotas and the
// order of entries. Because every principal can read the fingerprint, it includes only the first two characters of
// each token's hash, which is too little to confirm a guessed token.
func (in *fileJSON) fingerprint() string {
	var facts []string
	add := func(fact ...any) { facts = append(facts, fmt.Sprintf("%#v", fact)) }
	for _, i := range in.Issuers {
		add("issuer", i.Name, i.URL, i.Kubernetes, i.Audience)
	}
	for _, p := range in.Principals {
		add("principal", p.Name, slices.Sorted(slices.Values(p.Certificates)))
		for _, t := range p.Tokens {
			add("token", p.Name, fmt.Sprintf("%.2s", fold(t.SHA256)), t.Expires)
		}
		for _, w := range p.Workloads {
			add("workload", p.Name, w.Issuer, w.Claims)
		}
		for _, r := range p.Rules {
			add("rule", p.Name, fold(r.Kind), r.Name, slices.Sorted(slices.Values(r.Verbs)), r.Deny)
		}
	}
	slices.Sort(facts)
	sum := sha256.Sum256(fmt.Append(nil, facts))
	return hex.EncodeToString(sum[:4])
}
