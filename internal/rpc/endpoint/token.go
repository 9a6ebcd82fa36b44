package endpoint

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/credentials"

	"coordd.dev/internal/platform/input"
)

const maxTokenBytes = 8 << 10

var (
	// ErrNoToken reports a malformed token. Its message is meant to follow the name of the file or variable
	// that the token came from.
	ErrNoToken = errors.New("does not contain a token (expected one line without spaces, up to 8 KiB)")
	// ErrPlaintext reports that a token would have left this machine unencrypted.
	ErrPlaintext = errors.New("a token is only sent over TLS or to a loopback address")
)

// A TokenSource returns the current bearer token. It is called for every RPC, so it must be safe for
// concurrent use and must not wait for the network.
type TokenSource func() string

// GetRequestMetadata implements [credentials.PerRPCCredentials].
func (s TokenSource) GetRequestMetadata(ctx context.Context, audience ...string) (map[string]string, error) {
	info, _ := credentials.RequestInfoFromContext(ctx)
	if credentials.CheckSecurityLevel(info.AuthInfo, credentials.PrivacyAndIntegrity) != nil && !toLoopback(audience) {
		return nil, ErrPlaintext
	}
	return map[string]string{"authorization": "Bearer " + s()}, nil
}

// RequireTransportSecurity implements [credentials.PerRPCCredentials]. It returns false because
// GetRequestMetadata performs its own check, which exempts loopback addresses.
func (TokenSource) RequireTransportSecurity() bool { return false }

// toLoopback reports whether a call is addressed to this machine. The audience argument comes from gRPC, and its only
// element is the call's URL.
func toLoopback(audience []string) bool {
	if len(audience) != 1 {
		return false
	}
	u, err := url.Parse(audience[0])
	return err == nil && IsLoopback(u.Hostname())
}

// ParseToken returns the token in text. Its error names the origin, and never includes the text.
func ParseToken(origin, text string) (string, error) {
	token := strings.TrimSpace(text)
	if token == "" || len(token) > maxTokenBytes || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", fmt.Errorf("%s %w", origin, ErrNoToken)
	}
	return token, nil
}

// TokenFromVariable returns a source for the value of COORD_TOKEN.
func TokenFromVariable(value string) (TokenSource, error) {
	token, err := ParseToken(EnvToken, value)
	if err != nil {
		return nil, err
	}
	return func() string { return token }, nil
}

// TokenFromFile returns a source that reads a file for every RPC, so that it never sends a token that
// has been replaced. This is cheap, because a session's operations share one long-lived RPC.
//
// The source falls back on the last valid token, because the file might briefly disappear during rotation.
func TokenFromFile(path string) (TokenSource, error) {
	// If path is actually a JWT, do not try to open it, because the error message would reveal the token.
	if strings.HasPrefix(path, "eyJ") && strings.Contains(path, ".eyJ") {
		return nil, errors.New("got a token instead of a file name; pass it in " + EnvToken)
	}
	first, err := readToken(path)
	if err != nil {
		return nil, err
	}
	var last atomic.Pointer[string]
	last.Store(&first)
	path = input.AbsPath(path)
	return func() string {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // reopening a pipe could block
			if token, err := readToken(path); err == nil {
				last.Store(&token)
				return token
			}
		}
		return *last.Load()
	}, nil
}

func readToken(path string) (string, error) {
	data, err := input.ReadFile(path)
	if err != nil {
		return "", err
	}
	return ParseToken(path, string(data))
}
