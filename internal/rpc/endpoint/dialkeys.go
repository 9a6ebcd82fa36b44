package endpoint

// These context keys pass settings to client.Dial without adding them to the client's public API.

// TokenKey is the context key under which coordctl passes its [TokenSource].
type TokenKey struct{}

// OverrunKey is the context key under which coordctl and tests pass a func(error). The client calls that
// function instead of ending the process (rule A10).
type OverrunKey struct{}
