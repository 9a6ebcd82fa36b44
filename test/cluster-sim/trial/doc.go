// Package trial defines the messages exchanged by packages search and world: a test case and its result.
package trial
