// Package loop lets goroutines lock and unlock in a loop, times them, and checks that the locks exclude each other
// and that their tokens rise.
//
// The benchmark also compiles this package in the source trees of releases. So it imports only the standard library
// and package client, and uses nothing that a release lacks.
package loop
