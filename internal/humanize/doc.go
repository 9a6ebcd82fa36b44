// Package humanize turns the values of the API into text for people, so that coordctl and the console
// say the same thing in the same words. Texts that a client chose come back without control characters.
// The package does not escape anything for HTML.
package humanize
