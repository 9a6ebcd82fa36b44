// Command go runs one of the Go recipes from docs/recipes.md:
//
//	go run ./examples/recipes/go run-under-lock
//
// The sibling directories contain the same program in Python and TypeScript, except for the recipes in composed.go.
//
// To simulate work, a recipe prints a line and waits for a line of input. An empty line means success, and any other
// line becomes the error. This lets you, or a test, inspect the cluster while the work is in progress.
package main
