package oidc

import (
	"crypto"
	"errors"
	"fmt"
	"strings"
	"time"
)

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
	Fetched time.Time // zero if there are no keys yet
	Err     error     // of the last fetch
}

// Status returns the status of each issuer.
func (v *Verifier) Status() []Status {
	var all []Status
	for _, i := range v.issuers {
		all = append(all, Status{i.Name, i.cache.keys.Load().Fetched, i.cache.lastError()})
	}
	return all
}

// Generation returns a number that changes whenever the keys might have changed.
func (v *Verifier) Generation() uint64 { return v.keyring.generation.Load() }

// Verify checks a JWT's signature and registered claims. If the key is unknown, it waits up to two seconds
// for a fetch. All errors are of type [*Error].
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
	received := time.Now()
	_, lacking, err := v.find(t, received, verifies)
	var fetches []*fetch
	for _, cache := range lacking {
		if f := cache.trigger(); f != nil {
			fetches = append(fetches, f)
		}
	}
	for _, f := range fetches {
		f.wait()
	}
	if len(lacking) > 0 {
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

// A stage says how close an issuer came to accepting a token. If all issuers reject a token, the error from
// the latest stage is the most relevant.
type stage int

const (
	wrongIssuer stage = iota + 1
	wrongAudience
	unknownKey
	wrongTime
	wrongSignature
	keyUnavailable
	accepted
)

// find returns the only issuer that accepts t. If there is none, it also returns the caches that lack the
// token's key. Keys that were fetched since the received time are known to be newer than the token.
func (v *Verifier) find(t *Token, received time.Time, verifies func(crypto.PublicKey) bool) (found *Issuer, lacking []*keyCache, err error) {
	latest, err := wrongIssuer, errors.New("the credentials file does not list its issuer")
	for n := range v.issuers {
		i := &v.issuers[n]
		reached, cause := i.check(t, received, verifies)
		switch {
		case reached == accepted && found != nil:
			return nil, nil, fmt.Errorf("it matches two issuers, %s and %s", found.Name, i.Name)
		case reached == accepted:
			found = &i.Issuer
		case reached == unknownKey, reached == keyUnavailable:
			lacking = append(lacking, i.cache)
		}
		if reached > latest {
			latest, err = reached, cause
		}
	}
	if found != nil {
		return found, nil, nil
	}
	return nil, lacking, err
}

func (i *trustedIssuer) check(t *Token, received time.Time, verifies func(crypto.PublicKey) bool) (stage, error) {
	set, claims := i.cache.keys.Load(), &t.registered
	undiscovered := set.Issuer == "" && strings.HasPrefix(claims.Subject, "system:serviceaccount:") // the API server has not responded yet
	if claims.Issuer != set.Issuer && !undiscovered {
		return wrongIssuer, nil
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
	// The "iat" claim is rounded down to a second. It is unverified, but it only selects the error.
	fetchedAfterSigning := claims.IssuedAt != nil && set.Fetched.After(claims.IssuedAt.Time().Add(i.ClockSkew+time.Second))
	switch {
	case knownID:
		return wrongSignature, errors.New("its signature is invalid")
	case !set.Fetched.IsZero() && (fetchedAfterSigning || !set.Fetched.Before(received)):
		return unknownKey, fmt.Errorf("issuer %s does not publish its signing key %.64q", i.Name, t.keyID)
	case i.cache.lastError() != nil:
		return keyUnavailable, fmt.Errorf("%w, because this node cannot fetch the keys of issuer %s (see the node's log)", ErrUnavailable, i.Name)
	default:
		return keyUnavailable, ErrUnavailable
	}
}
