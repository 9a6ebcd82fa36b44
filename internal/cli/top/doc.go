// Package top implements coordctl top, a terminal version of the console. [Run] starts the interactive
// interface, and [Report] prints the views once.
//
//	read.go       query -> snapshot     queries the cluster in a separate goroutine
//	view_*.go     snapshot -> page      builds rows of text and records what each row refers to
//	model.go      keys -> state         tracks the open views, the selected row and the search
//	question.go                         asks for confirmation and performs the action
//	frame.go      state -> lines        fits the header, page and key hints to the terminal size
//	terminal.go                         runs the event loop, which owns the model, terminal and signals
//
// Invariants:
//
//  1. The event loop never blocks on the cluster. At most one read and one action are in progress at a
//     time.
//  2. Every line passes through layout.clean, so client-supplied text cannot inject escape sequences.
//  3. The views can change while a confirmation prompt is open. The prompt therefore records its target when
//     it opens, so that the action applies to exactly what the user confirmed.
//  4. Colour only reinforces the text, so no information is lost on a monochrome terminal.
//
// Node selection and credentials are left to the [Cluster] implementation.
package top
