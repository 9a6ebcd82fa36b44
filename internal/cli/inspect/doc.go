// Package inspect implements the coordctl commands get, describe, explain, top, can-i, session,
// unlock and job. Operators use them to inspect holders, waiters, jobs and permissions, to revoke holds,
// and to remove jobs.
//
// These commands call the nodes directly, so they work even when no session can be opened. Package
// display formats object state as text, and package top renders the live view.
//
// The commands follow these rules:
//
//  1. Results go to standard output; everything else goes to standard error. Client-supplied strings
//     are sanitized for the terminal but appear unchanged in JSON. JSON encodes IDs and tokens as
//     strings.
//  2. Memory use is independent of the number of objects listed.
//  3. With -w, a command resumes from the last revision after an outage. If it has missed changes, it
//     prints the current state again. In that case, "coordctl get" also prints a warning.
package inspect
