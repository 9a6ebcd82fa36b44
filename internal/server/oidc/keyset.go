package oidc

import (
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	minRSABits = 2048 // RFC 7518, section 3.3
	maxKeys    = 256  // per issuer; a token without a key ID is checked against all of them

	// issuerOverlap is the grace period after an issuer change. Tokens issued during this period may still name the
	// previous issuer. The overlap is needed because a Kubernetes cluster's API servers are reconfigured one at a
	// time.
	issuerOverlap = time.Hour

	maxPreviousIssuers = 4
)

// A keySet is the immutable result of a successful fetch. The data directory stores it as JSON, which
// every release must be able to read.
type keySet struct {
	Issuer   string            `json:"issuer"`             // the "iss" claim
	Previous []previousIssuer  `json:"previous,omitempty"` // oldest first
	Fetched  time.Time         `json:"fetched"`            // when the fetch started
	Keys     []jose.JSONWebKey `json:"keys"`

	skipped []skippedKey
}

// A previousIssuer is an "iss" value that the API server advertised in the past.
type previousIssuer struct {
	Issuer   string    `json:"issuer"`
	Replaced time.Time `json:"replaced"` // when this node noticed the change
}

// A skippedKey is a published key that cannot be used to verify tokens.
type skippedKey struct {
	id       string // can be empty
	position int    // position in the published key set, starting at 1
	reason   string
	otherUse bool // the key is not meant for signing tokens, so skipping it is harmless
}

func (k skippedKey) String() string {
	if k.id == "" {
		return fmt.Sprintf("key %d: %s", k.position, k.reason)
	}
	return fmt.Sprintf("key %.64q: %s", k.id, k.reason)
}

// inherit copies the current and previous issuers of the old set into s.Previous. It must be called before
// other goroutines can access s.
func (s *keySet) inherit(old *keySet) {
	previous := slices.Clone(old.Previous)
	if old.Issuer != "" {
		previous = append(previous, previousIssuer{old.Issuer, s.Fetched})
	}
	previous = slices.DeleteFunc(previous, func(p previousIssuer) bool { return p.Issuer == s.Issuer })
	s.Previous = previous[max(0, len(previous)-maxPreviousIssuers):]
}

// hasIssuer reports whether t names the current issuer, or a previous one that was in use when t was issued.
// The result does not depend on the current time, so it can be cached until t expires.
func (s *keySet) hasIssuer(t *Token) bool {
	claims := &t.registered
	return claims.Issuer == s.Issuer || claims.IssuedAt != nil && slices.ContainsFunc(s.Previous, func(p previousIssuer) bool {
		return claims.Issuer == p.Issuer && claims.IssuedAt.Time().Before(p.Replaced.Add(issuerOverlap))
	})
}

// checkUsable returns an error if the set has no keys.
func (s *keySet) checkUsable() error {
	if len(s.Keys) > 0 {
		return nil
	}
	parts := []string{"the key set contains no RS256 or ES256 key"}
	for _, k := range s.skipped {
		parts = append(parts, "skipped "+k.String())
	}
	return errors.New(strings.Join(parts, "; "))
}

// A document is either an issuer's discovery metadata or its JSON Web Key Set.
type document struct {
	Issuer  string            `json:"issuer"`
	JWKSURI string            `json:"jwks_uri"`
	Keys    []json.RawMessage `json:"keys"`
}

// keySet returns the document's public signing keys. It skips unsupported keys, so that an issuer can
// introduce a new key type. The origin identifies the document in errors.
func (d document) keySet(iss, origin string) (*keySet, error) {
	if d.Keys == nil || len(d.Keys) > maxKeys {
		return nil, fmt.Errorf("%s is not a JSON Web Key Set with up to %d keys", origin, maxKeys)
	}
	set := &keySet{Issuer: iss}
	for i, raw := range d.Keys {
		var published publishedKey
		var key jose.JSONWebKey
		err := json.Unmarshal(raw, &published)
		if err != nil {
			err = errors.New("it is not a well-formed JSON Web Key")
		} else {
			key, err = published.parse()
		}
		if err != nil {
			set.skipped = append(set.skipped, skippedKey{published.ID, i + 1, err.Error(), !published.signsTokens()})
			continue
		}
		set.Keys = append(set.Keys, key)
	}
	return set, nil
}

// A publishedKey has the members of a JSON Web Key that verification needs. It omits certificates (x5c) and
// their thumbprints, because the library would reject a valid key whose certificate Go cannot parse.
type publishedKey struct {
	ID        string `json:"kid"`
	Type      string `json:"kty"`
	Use       string `json:"use"`
	Algorithm string `json:"alg"`
	N         string `json:"n,omitempty"`
	E         string `json:"e,omitempty"`
	Curve     string `json:"crv,omitempty"`
	X         string `json:"x,omitempty"`
	Y         string `json:"y,omitempty"`
}

// signsTokens reports whether the key's declared use allows JWTs. SPIFFE bundles use "jwt-svid".
func (k *publishedKey) signsTokens() bool {
	return k.Use == "" || k.Use == "sig" || k.Use == "jwt-svid"
}

// parse returns the public key, or the reason why it cannot be used.
func (k *publishedKey) parse() (key jose.JSONWebKey, err error) {
	switch algorithm := map[string]string{"RSA": "RS256", "EC": "ES256"}[k.Type]; {
	case !k.signsTokens():
		return key, fmt.Errorf("its use is %.16q, not sig or jwt-svid", k.Use)
	case algorithm == "":
		return key, fmt.Errorf("its type is %.16q, not RSA or EC", k.Type)
	case k.Algorithm != "" && k.Algorithm != algorithm:
		return key, fmt.Errorf("its algorithm is %.16q, not %s", k.Algorithm, algorithm)
	case k.Type == "EC" && k.Curve != "P-256":
		return key, fmt.Errorf("its curve is %.16q, not P-256", k.Curve)
	}
	data, err := json.Marshal(k)
	if err == nil {
		err = key.UnmarshalJSON(data)
	}
	if err != nil {
		return key, fmt.Errorf("it is malformed: %w", err)
	}
	if public, ok := key.Key.(*rsa.PublicKey); ok && public.N.BitLen() < minRSABits {
		return key, fmt.Errorf("it has %d bits, fewer than %d", public.N.BitLen(), minRSABits)
	}
	return jose.JSONWebKey{KeyID: k.ID, Key: key.Key}, nil
}
