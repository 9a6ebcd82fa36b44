// Package display formats API values as readable text, so that coordctl and the console use the same
// wording. [Diagnose] works out why an object is unavailable, and [DiagnoseQueue] why a channel's jobs are not
// getting done; front ends only present their findings.
//
// Control characters in client-supplied text are replaced or quoted. The package does not escape HTML.
package display
