// Package trial has what the search and the simulated world tell each other: the case to run, and its result.
package trial
