// Package sleep pauses a goroutine in a way that a context can interrupt.
// It does not decide how long to pause: backoff and retry policies belong to its callers.
package sleep
