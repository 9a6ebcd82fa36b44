// Package usage reports each client's resource usage relative to the cluster's limits. It provides the
// text for reports, warnings and error messages. It also keeps the cluster's quotas in sync with the
// leader's credentials file.
//
// The package reads copies of the state, so it never blocks the log. It does not track usage or
// enforce quotas (see package internal/core/quota). Callers are responsible for deciding what a user
// may see.
package usage
