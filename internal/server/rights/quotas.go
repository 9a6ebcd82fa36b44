package rights

import (
	"encoding/json"
	"iter"
	"maps"
	"regexp"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

	"coordd.dev/internal/core/quota"
)

// A quotaJSON maps resource names to limits.
type quotaJSON map[string]json.RawMessage

// Quotas yields the quotas of the principals and of the cluster that differ from the default.
func (r *Rights) Quotas() iter.Seq2[quota.Client, quota.Quota] { return maps.All(r.policy().quotas) }

// quotas parses a file's quotas. The principals' rules must already have been parsed.
func (p *parser) quotas(at place, in *fileJSON) {
	all := map[quota.Client]quota.Quota{quota.Cluster: {Limits: p.limits(at.member("cluster_quota"), in.ClusterQuota, quota.Amounts{})}}
	defaults := p.limits(at.member("default_quota"), in.DefaultQuota, quota.Amounts{})
	for i := range in.Principals {
		principal := &in.Principals[i]
		if rules := p.policy.principals[principal.Name]; rules != nil {
			admin, _ := rules.decide(Admin, Resource{Kind: Cluster})
			limits := p.limits(at.item("principals", i).member("quota"), principal.Quota, defaults)
			all[quota.Principal(principal.Name)] = quota.Quota{Limits: limits, Admin: admin}
		}
	}
	maps.DeleteFunc(all, func(_ quota.Client, q quota.Quota) bool { return q == quota.Quota{} })
	p.policy.quotas = all
}

// limits returns the defaults, overridden by the limits that a quota sets.
func (p *parser) limits(at place, in quotaJSON, defaults quota.Amounts) quota.Amounts {
	if len(in) == 0 {
		return defaults
	}
	var names []string
	for r := range quota.Quotas() {
		names = append(names, r.String())
	}
	p.checkKeys(at, names...)
	for _, m := range at.node.Children {
		r, ok := quota.ParseResource(strings.ToLower(m.Key))
		if !ok {
			continue
		}
		switch n := parseAmount(r, in[m.Key]); {
		case n >= 1 && n <= r.Max():
			defaults[r] = n
		case r.IsBytes():
			p.errorf(at.member(m.Key), `%s is not a size from 1 byte to %d MiB; write it as 1048576 or "1MiB"`, in[m.Key], r.Max()>>20)
		default:
			p.errorf(at.member(m.Key), "%s is not a whole number from 1 to %d", in[m.Key], r.Max())
		}
	}
	return defaults
}

// sizePattern matches a size such as "1.5MiB". It rejects commas, because a comma could be either a decimal or
// a thousands separator.
var sizePattern = regexp.MustCompile(`^\d{1,10}(\.\d{1,2})? ?[kKmMgG]?[iI]?[bB]?$`)

// parseAmount parses a number or a size, with or without quotes. For any other input, it returns a value that
// fails the caller's range check.
func parseAmount(r quota.Resource, value json.RawMessage) int64 {
	text := strings.TrimSpace(strings.Trim(string(value), `"`))
	if r.IsBytes() && sizePattern.MatchString(text) {
		n, _ := humanize.ParseBytes(text)
		return int64(n) // after an overflow, the result fails the caller's range check
	}
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
