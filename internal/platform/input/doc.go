// Package input parses user input: text files, JSON with comments, durations, rates and lists. All coordd and
// coordctl flags and settings use it, so the same syntax works everywhere.
//
// Common variations are accepted, such as a byte order mark, UTF-16, a trailing comma, or "5min" for "5m".
// Ambiguous input, such as "5M" or "1,5s", is rejected with an error that suggests a valid form.
//
// The package checks syntax only. Callers interpret the values and check their ranges.
package input
