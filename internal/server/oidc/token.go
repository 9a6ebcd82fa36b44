package oidc

import (
	"crypto"
	"errors"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// MaxTokenBytes is the maximum length of an encoded token.
const MaxTokenBytes = 8 << 10

var (
	// ErrExpired is wrapped by the error for an expired token.
	ErrExpired = errors.New("expired")

	// ErrUnavailable means that the token might be valid, but cannot be verified yet. The caller should retry.
	ErrUnavailable = errors.New("its signing key is not available yet")
)

// An Error explains why a JWT was not accepted.
type Error struct {
	Issuer, Subject string // as the token claims; not necessarily verified
	Cause           error
}

func (e *Error) Error() string {
	if e.Issuer == "" && e.Subject == "" {
		return fmt.Sprintf("token: %v", e.Cause)
	}
	return fmt.Sprintf("token for %.200q from %.200q: %v", e.Subject, e.Issuer, e.Cause)
}

func (e *Error) Unwrap() error { return e.Cause }

// A Token is the content of a verified JWT. It is immutable. It omits the signature, so it is not a secret.
type Token struct {
	Claims map[string]string // all top-level claims whose values are strings

	otherTypes map[string]string // the types of the remaining claims, such as "a list"
	registered jwt.Claims
	keyID      string
	key        crypto.PublicKey // the key that verified the signature
}

// Reject returns an [Error] about t.
func (t *Token) Reject(cause error) error {
	return &Error{t.registered.Issuer, t.registered.Subject, cause}
}

// DescribeClaim formats a claim for an error message. If the claim is not in Claims, it says why.
func (t *Token) DescribeClaim(name string) string {
	if value, ok := t.Claims[name]; ok {
		return fmt.Sprintf("%.100s=%.200q", name, value)
	}
	if kind, ok := t.otherTypes[name]; ok {
		return fmt.Sprintf("%.100s=(%s, not a string)", name, kind)
	}
	return fmt.Sprintf("%.100s=(missing)", name)
}

// IsJWT reports whether a bearer token has the form of a JWT.
func IsJWT(token string) bool { return strings.Count(token, ".") == 2 }

// parse decodes a JWT without verifying it. It discards the library's errors, which can quote the input.
func parse(raw string) (*Token, *jwt.JSONWebToken, error) {
	t := &Token{Claims: map[string]string{}, otherTypes: map[string]string{}}
	if len(raw) > MaxTokenBytes {
		return nil, nil, t.Reject(fmt.Errorf("its size of %d bytes exceeds the limit of %d", len(raw), MaxTokenBytes))
	}
	signed, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.RS256, jose.ES256})
	if alg, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, nil, t.Reject(fmt.Errorf("its algorithm is %.16q, but must be RS256 or ES256", alg.Got))
	}
	var all map[string]any
	if err != nil || signed.UnsafeClaimsWithoutVerification(&t.registered, &all) != nil {
		return nil, nil, t.Reject(errors.New("it is not a well-formed JWT"))
	}
	for name, value := range all {
		switch value := value.(type) {
		case string:
			t.Claims[name] = value
		case []any:
			t.otherTypes[name] = "a list"
		case map[string]any:
			t.otherTypes[name] = "an object"
		case bool:
			t.otherTypes[name] = "a boolean"
		case nil:
			t.otherTypes[name] = "null"
		default:
			t.otherTypes[name] = "a number"
		}
	}
	for _, name := range []string{"iss", "sub", "aud", "exp"} {
		if all[name] == nil || all[name] == "" {
			return nil, nil, t.Reject(fmt.Errorf("it lacks the required claim %q", name))
		}
	}
	t.keyID = signed.Headers[0].KeyID
	return t, signed, nil
}
