package oidc

import (
	"cmp"
	"crypto"
	"errors"
	"fmt"
	"strings"
	"time"
)

var errUnlistedIssuer = errors.New("the credentials file does not list its issuer")

// An Issuer describes the tokens that a node accepts from one platform.
type Issuer struct {
	Name        string
	Source      Source
	Audience    string
	MaxLifetime time.Duration
	ClockSkew   time.Duration
}

// Deadline returns the time from which t is rejected as expired.
func (i *Issuer) Deadline(t *Token) time.Time { return t.registered.Expiry.Time().Add(i.ClockSkew) }

// checkTimes returns an error unless t is valid at the given time.
func (i *Issuer) checkTimes(t *Token, now time.Time) error {
	format := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	issued, expires := now, t.registered.Expiry.Time()
	if t.registered.IssuedAt != nil {
		issued = t.registered.IssuedAt.Time()
	}
	if !now.Before(i.Deadline(t)) {
		return fmt.Errorf("it %w at %s", ErrExpired, format(expires))
	}
	for _, start := range []time.Time{t.registered.NotBefore.Time(), issued} {
		if now.Add(i.ClockSkew).Before(start) {
			return fmt.Errorf("it is not valid until %s by this node's clock", format(start))
		}
	}
	if expires.After(issued.Add(i.MaxLifetime).Add(i.ClockSkew)) {
		return fmt.Errorf("its lifetime of %v exceeds the issuer's max_lifetime of %v", expires.Sub(issued).Round(time.Second), i.MaxLifetime)
	}
	return nil
}

// A Verifier checks tokens against a fixed list of issuers. It is safe for concurrent use.
type Verifier struct {
	keyring *Keyring
	issuers []trustedIssuer
}

type trustedIssuer struct {
	Issuer
	cache *keyCache
}

// Status describes an issuer's keys on this node.
type Status struct {
	Name    string
	Fetched time.Time // zero if there are no usable keys
	Err     error     // why the last fetch failed or returned no usable keys
}

// Status returns the status of each issuer.
func (v *Verifier) Status() []Status {
	var all []Status
	for _, i := range v.issuers {
		set := i.cache.keys.Load()
		s := Status{i.Name, set.Fetched, i.cache.lastError()}
		if len(set.Keys) == 0 && !set.Fetched.IsZero() {
			s.Fetched, s.Err = time.Time{}, cmp.Or(s.Err, set.checkUsable())
		}
		all = append(all, s)
	}
	return all
}

// Generation returns a number that changes whenever the keys might have changed.
func (v *Verifier) Generation() uint64 { return v.keyring.generation.Load() }

// Verify checks a JWT's signature and registered claims. If a fetch could make the token valid, it
// waits up to two seconds for one. All errors are of type [*Error].
func (v *Verifier) Verify(raw string) (*Token, error) {
	t, signed, err := parse(raw)
	if err != nil {
		return nil, err
	}
	verifies := func(key crypto.PublicKey) bool {
		if signed.Claims(key) != nil {
			return false
		}
		t.key = key
		return true
	}
	received, generation := time.Now(), v.Generation()
	_, stale, err := v.find(t, received, verifies)
	var fetches []*fetch
	for _, s := range stale {
		if f := s.cache.trigger(s.reason); f != nil {
			fetches = append(fetches, f)
		}
	}
	for _, f := range fetches {
		f.wait()
	}
	if err != nil && (len(fetches) > 0 || v.Generation() != generation) {
		_, _, err = v.find(t, received, verifies)
	}
	if err != nil {
		return nil, t.Reject(err)
	}
	return t, nil
}

// IssuerOf returns the issuer that currently accepts a verified token, which can come from an earlier
// Verifier. It repeats all checks except the cryptographic one, and never blocks.
func (v *Verifier) IssuerOf(t *Token) (*Issuer, error) {
	issuer, _, err := v.find(t, time.Time{}, func(key crypto.PublicKey) bool {
		k, ok := key.(interface{ Equal(crypto.PublicKey) bool })
		return ok && k.Equal(t.key)
	})
	if err != nil {
		return nil, t.Reject(err)
	}
	return issuer, nil
}

// A stage measures how close an issuer came to accepting a token. If all issuers reject a token, the error
// from the one that reached the highest stage is the most relevant.
type stage int

const (
	wrongIssuer        stage = iota + 1
	unadvertisedIssuer       // the API server might have changed its issuer
	wrongAudience
	unknownKey
	wrongTime
	wrongSignature
	keyUnavailable
	accepted
)

// A staleCache is a cache whose keys are worth refetching.
type staleCache struct {
	cache  *keyCache
	reason fetchReason
}

// find returns the issuer that accepts t. It is an error if more than one does. If no issuer accepts t, find returns
// the caches whose keys are worth refetching, because new keys could make t valid. The received argument is the time
// at which t arrived; keys fetched since then are known to be newer than t.
func (v *Verifier) find(t *Token, received time.Time, verifies func(crypto.PublicKey) bool) (found *Issuer, stale []staleCache, err error) {
	latest, err := wrongIssuer, errUnlistedIssuer
	for n := range v.issuers {
		i := &v.issuers[n]
		reached, cause := i.check(t, received, verifies)
		switch {
		case reached == accepted && found != nil:
			return nil, nil, fmt.Errorf("it matches two issuers, %s and %s", found.Name, i.Name)
		case reached == accepted:
			found = &i.Issuer
		case reached == unknownKey, reached == keyUnavailable:
			stale = append(stale, staleCache{i.cache, newKey})
		case reached == unadvertisedIssuer, reached == wrongSignature:
			stale = append(stale, staleCache{i.cache, mismatch})
		}
		if reached > latest {
			latest, err = reached, cause
		}
	}
	if found != nil {
		return found, nil, nil
	}
	return nil, stale, err
}

func (i *trustedIssuer) check(t *Token, received time.Time, verifies func(crypto.PublicKey) bool) (stage, error) {
	set, claims := i.cache.keys.Load(), &t.registered
	fromPod := i.Source.ServiceAccount != "" && strings.HasPrefix(claims.Subject, "system:serviceaccount:")
	undiscovered := fromPod && set.Issuer == "" // the API server has not responded yet
	if !set.hasIssuer(t) && !undiscovered {
		if !fromPod || !claims.Audience.Contains(i.Audience) || i.checkTimes(t, time.Now()) != nil {
			return wrongIssuer, nil
		}
		return unadvertisedIssuer, fmt.Errorf("%w, and the API server of issuer %s advertises %.200q", errUnlistedIssuer, i.Name, set.Issuer)
	}
	if !claims.Audience.Contains(i.Audience) {
		return wrongAudience, fmt.Errorf("its audience is %.100q, but issuer %s requires %q", strings.Join(claims.Audience, ", "), i.Name, i.Audience)
	}
	if err := i.checkTimes(t, time.Now()); err != nil {
		return wrongTime, err
	}
	knownID := false
	for _, key := range set.Keys {
		if (key.KeyID == t.keyID || key.KeyID == "" || t.keyID == "") && verifies(key.Key) {
			return accepted, nil
		}
		knownID = knownID || key.KeyID == t.keyID && t.keyID != ""
	}
	if knownID {
		return wrongSignature, errors.New("its signature is invalid")
	}
	if err := i.checkCurrent(set, t, received); err != nil {
		return keyUnavailable, err
	}
	for _, k := range set.skipped {
		if k.id == t.keyID && t.keyID != "" {
			return unknownKey, fmt.Errorf("issuer %s does not publish a usable key for it; skipped %v", i.Name, k)
		}
	}
	return unknownKey, fmt.Errorf("issuer %s does not publish its signing key %.64q", i.Name, t.keyID)
}

// checkCurrent returns ErrUnavailable unless the set was fetched after t was signed (invariant 5).
func (i *trustedIssuer) checkCurrent(set *keySet, t *Token, received time.Time) error {
	// Add a second, because the "iat" claim is rounded down. The claim has not been verified, but that is
	// safe, because it only determines which error is returned.
	issued := t.registered.IssuedAt
	fetchedAfterSigning := issued != nil && set.Fetched.After(issued.Time().Add(i.ClockSkew+time.Second))
	switch {
	case !set.Fetched.IsZero() && (fetchedAfterSigning || !set.Fetched.Before(received)):
		return nil
	case i.cache.lastError() != nil:
		return fmt.Errorf("%w, because this node cannot fetch the keys of issuer %s (see the node's log)", ErrUnavailable, i.Name)
	default:
		return ErrUnavailable
	}
}
