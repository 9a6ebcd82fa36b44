// Package top is the screen of coordctl top: the views of the console as text, the keys, and the
// questions before an action. [Run] shows them in a terminal, and [Report] prints them once.
//
//	read.go       query -> snapshot     calls the cluster, on a goroutine of its own
//	view_*.go     snapshot -> page      rows of text, and what each row stands for
//	model.go      keys -> state         the open views, the selected row, the search
//	question.go                         what an action ends, and the call that does it
//	frame.go      state -> lines        header, page and keys, for one size of the terminal
//	terminal.go                         the loop that owns the model, the terminal and the signals
//
// These rules always hold:
//
//  1. The loop never waits for the cluster. At most one read and one action are under way.
//  2. Every line passes through layout.clean, so no text of a client acts on the terminal.
//  3. A question copies the session, the hold or the number of dead letters when it opens. The
//     answer applies to that copy, whatever the views show by then.
//  4. Colour only repeats what the text says, so a terminal without colours shows the same facts.
//
// The package does not choose nodes and knows no credentials; a [Cluster] does that.
package top
