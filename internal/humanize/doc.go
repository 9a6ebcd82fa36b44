// Package humanize formats API values as readable text, so that coordctl and the console use the same
// wording. [Diagnose] works out why an object is unavailable; front ends only present its findings.
//
// Control characters in client-supplied text are replaced or quoted. The package does not escape HTML.
package humanize
