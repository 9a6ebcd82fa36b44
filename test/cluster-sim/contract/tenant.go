package contract

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
)

// TenantWorkload is the name of the workload whose scripts run with limited permissions. They are inconclusive unless
// the cluster's credentials file contains [Tenant].
const TenantWorkload = "tenant"

const tenantToken = "token-of-the-simulated-tenant"

// Tenant returns the tenant's entry in the credentials file.
func Tenant() json.RawMessage {
	return fmt.Appendf(nil, `{
		"name": "tenant",
		"tokens": [{"sha256": "%x", "expires": "2100-01-01 00:00 UTC"}],
		"quota": {"map_bytes": "4 KiB", "channel_bytes": "4 KiB"},
		"rules": [
			{"kind": "*", "name": "contract/*", "verbs": ["read", "acquire"]},
			{"kind": "election", "name": "contract/*", "verbs": ["read"]},
			{"kind": "map", "name": "contract-public", "verbs": ["read"]},
			{"kind": "limiter", "name": "*", "verbs": ["read"], "deny": true},
			{"kind": "*", "name": "contract/*/{reserved,db[0-3]?}", "verbs": ["acquire"], "deny": true}
		]
	}`, sha256.Sum256([]byte(tenantToken)))
}
