// Package inspect has the commands of coordctl that show who holds what and who waits, and those that take
// a hold away: get, describe, explain, top, session and unlock.
//
// They call the nodes directly, so they also work if no session can be opened. Package humanize has the
// words for the state of an object, and package top draws the screen of top.
//
//  1. Results go to standard output, and everything else to standard error. Strings that clients choose
//     cannot act on the terminal. JSON has them unchanged, with ids and tokens as strings.
//  2. Memory does not grow with the length of a list.
//  3. With -w, a command continues after an outage from the last revision. If changes were missed, it
//     says so and shows the present state again.
package inspect
