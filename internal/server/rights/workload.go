package rights

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/server/oidc"
)

// maxCachedBytes limits the total length of the tokens that a workloadCache represents. It is enough for
// about 7,000 Kubernetes tokens.
const maxCachedBytes = 8 << 20

// A workload is a verified JWT. All calls that present the same token share it.
type workload struct {
	token *oidc.Token
	last  atomic.Pointer[binding]
}

// A binding is the result of mapping a workload to a principal. It is valid until the policy or the keys
// change, or the deadline passes.
type binding struct {
	mapping *mapping
	name    string // see Identity.Workload

	verifier   *oidc.Verifier // identifies the policy without keeping it in memory
	generation uint64         // of the keys
	deadline   time.Time
}

// Mapping describes the entry in the credentials file that the caller's JWT matched. It returns "" if this
// node did not authenticate the caller with a JWT.
func (id Identity) Mapping() string {
	if id.workload == nil {
		return ""
	}
	return id.workload.last.Load().mapping.String()
}

// authenticateJWT verifies a JWT, unless the cache shows that it is valid.
func (p *policy) authenticateJWT(raw string, sum hash) (Identity, error) {
	if w := p.workloads.get(sum); w != nil {
		if id, err := p.identify(w); err == nil {
			return id, nil
		}
	}
	token, err := p.verifier.Verify(raw)
	if err != nil {
		return Identity{}, err
	}
	id, err := p.identify(&workload{token: token})
	if err == nil { // strangers with valid tokens must not be able to fill the cache
		p.workloads.add(sum, id.workload, len(raw))
	}
	return id, err
}

// identify returns a workload's current identity. It runs for every message, and usually only compares times.
func (p *policy) identify(w *workload) (Identity, error) {
	b, generation := w.last.Load(), p.verifier.Generation()
	if b == nil || b.verifier != p.verifier || b.generation != generation || !time.Now().Before(b.deadline) {
		issuer, err := p.verifier.IssuerOf(w.token)
		if err != nil {
			return Identity{}, err
		}
		b = &binding{
			name:     fmt.Sprintf("%s:%.512s", issuer.Name, w.token.Claims["sub"]),
			verifier: p.verifier, generation: generation, deadline: issuer.Deadline(w.token),
		}
		if b.mapping, err = p.mappingOf(issuer.Name, w.token.Claims); err != nil {
			return Identity{Workload: b.name}, w.token.Reject(err)
		}
		w.last.Store(b)
	}
	return Identity{Principal: b.mapping.principal, Workload: b.name, workload: w}, nil
}

// A workloadCache avoids verifying a signature for every call. When it is full, it starts over, which costs
// one verification per token that is still in use. The zero value is an empty cache.
type workloadCache struct {
	mu     sync.RWMutex
	byHash map[hash]*workload
	bytes  int
}

func (c *workloadCache) get(sum hash) *workload {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.byHash[sum]
}

func (c *workloadCache) add(sum hash, w *workload, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byHash == nil || c.bytes+size > maxCachedBytes {
		c.byHash, c.bytes = map[hash]*workload{}, 0
	}
	c.byHash[sum] = w
	c.bytes += size
}
