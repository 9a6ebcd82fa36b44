package rights

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/server/oidc"
)

// maxCachedBytes limits the total length of the tokens that have entries in a workloadCache. It is enough for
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
	generation uint64         // the verifier's key generation when the binding was created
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

// cachedIdentity returns the identity of a JWT that the policy has accepted before, if it is still valid.
func (p *policy) cachedIdentity(raw string) (Identity, bool) {
	w := p.workloads.get(raw)
	if w == nil {
		return Identity{}, false
	}
	id, err := p.identify(w)
	return id, err == nil
}

// authenticateJWT verifies a JWT, and caches it if it belongs to a principal.
func (p *policy) authenticateJWT(raw string) (Identity, error) {
	token, err := p.verifier.Verify(raw)
	if err != nil {
		return Identity{}, err
	}
	id, err := p.identify(&workload{token: token})
	if err == nil { // valid tokens without a principal must not be able to fill the cache
		p.workloads.add(raw, id.workload)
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
		if b.mapping, err = p.mappingOf(issuer.Name, w.token); err != nil {
			return Identity{Workload: b.name}, w.token.Reject(err)
		}
		w.last.Store(b)
	}
	return Identity{Principal: b.mapping.principal, Workload: b.name, workload: w}, nil
}

// A workloadCache holds verified tokens, so that their signatures need not be verified for every call. When
// the cache is full, it is cleared, which costs one verification per token that is still in use. The zero
// value is an empty cache.
type workloadCache struct {
	mu      sync.RWMutex
	entries map[cacheKey]*workload
	bytes   int
}

// A cacheKey identifies a JWT. It holds only a hash of the signature, so neither the process's memory nor the
// timing of a lookup can reveal the signature. The rest of the token grants no access by itself. It is left
// unhashed to save time on every JSON request.
type cacheKey struct {
	signed    string // the header and the claims
	signature hash
}

func cacheKeyOf(raw string) cacheKey {
	const rsa2048 = 342 // length of a typical encoded signature, which fits in a stack buffer
	start := strings.LastIndexByte(raw, '.') + 1
	return cacheKey{raw[:start], sha256.Sum256(append(make([]byte, 0, rsa2048), raw[start:]...))}
}

func (c *workloadCache) get(raw string) *workload {
	key := cacheKeyOf(raw)
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.entries[key]
}

func (c *workloadCache) add(raw string, w *workload) {
	key := cacheKeyOf(raw)
	key.signed = strings.Clone(key.signed) // a substring would keep the signature in memory
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || c.bytes+len(raw) > maxCachedBytes {
		c.entries, c.bytes = map[cacheKey]*workload{}, 0
	}
	c.entries[key] = w
	c.bytes += len(raw)
}
