// Package monitoring tests the alert rules and dashboard in deploy/monitoring. It also checks that a
// real node exports the metrics they use, and that a healthy node logs no errors.
package monitoring
