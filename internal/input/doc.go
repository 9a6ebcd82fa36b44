// Package input reads what people type and save: text files, JSON with comments, durations, rates and lists.
// All flags and settings of coordd and coordctl use it, so that one form works everywhere.
//
// An ordinary variant gives the result of the clean form: a byte order mark, UTF-16, a trailing comma, "5min".
// An ambiguous one, such as "5M" or "1,5s", is an error that says what to write.
//
// The package does not know what a value means, and checks no ranges.
package input
