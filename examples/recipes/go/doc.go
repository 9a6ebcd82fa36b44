// Command go runs one of the Go recipes of docs/recipes.md:
//
//	go run ./examples/recipes/go run-under-lock
//
// The directories beside this one have the same program in Python and TypeScript, without the recipes of composed.go.
//
// Where a real program would do its work, these print a line and read one: an empty line lets the work succeed, and any
// other is its error. So you, or the tests of this package, can look at the cluster while the work runs.
package main
