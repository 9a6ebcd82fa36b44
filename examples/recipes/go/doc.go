// Command go runs one of the Go recipes from docs/recipes.md:
//
//	go run ./examples/recipes/go run-under-lock
//
// The sibling directories contain the same program in Python and TypeScript, except for the recipes in composed.go.
//
// To simulate work, a recipe prints a line and waits for input. Enter an empty line to make the work
// succeed, or an error message to make it fail. While the recipe waits, you can inspect the cluster,
// as the tests do.
package main
