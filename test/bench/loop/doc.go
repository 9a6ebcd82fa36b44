// Package loop times goroutines that lock and unlock in a loop. It also verifies mutual exclusion and that fencing
// tokens increase.
//
// The benchmark also compiles this package against older releases. It must therefore import only the standard library
// and package client, and use only APIs that exist in every release.
package loop
