// Package usage tells people what the clients use of the limits of the cluster: in reports, in warnings and in
// the texts of refusals. It also keeps the quotas of the cluster equal to those of the leader's credentials file.
//
// It reads copies of the state, so it never holds up the log. It does not count or refuse anything, which package
// internal/core/quota does, and it does not know what a caller may see.
package usage
