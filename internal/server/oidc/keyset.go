package oidc

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	minRSABits = 2048 // RFC 7518, section 3.3
	maxKeys    = 256  // per issuer; a token without a key ID is checked against all of them
)

// A keySet is the immutable result of a successful fetch. The data directory stores it as JSON.
type keySet struct {
	Issuer  string            `json:"issuer"`  // the "iss" claim
	Fetched time.Time         `json:"fetched"` // when the fetch started
	Keys    []jose.JSONWebKey `json:"keys"`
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
	for _, raw := range d.Keys {
		var key jose.JSONWebKey
		if json.Unmarshal(raw, &key) == nil && isSigningKey(key.Public()) {
			set.Keys = append(set.Keys, jose.JSONWebKey{KeyID: key.KeyID, Key: key.Public().Key})
		}
	}
	return set, nil
}

func isSigningKey(key jose.JSONWebKey) bool {
	allows := func(alg jose.SignatureAlgorithm) bool {
		return (key.Use == "" || key.Use == "sig") && (key.Algorithm == "" || key.Algorithm == string(alg))
	}
	switch public := key.Key.(type) {
	case *rsa.PublicKey:
		return allows(jose.RS256) && public.N.BitLen() >= minRSABits
	case *ecdsa.PublicKey:
		return allows(jose.ES256) && public.Curve == elliptic.P256()
	default:
		return false
	}
}
