// Package loop measures the performance of goroutines that repeatedly acquire and release locks. It
// also verifies that the locks are mutually exclusive and that fencing tokens increase.
//
// The benchmark also compiles this package against the previous release. It must therefore import only the standard
// library and package client, and use only APIs that exist in that release.
package loop
