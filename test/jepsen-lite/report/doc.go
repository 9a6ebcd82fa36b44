// Package report formats jepsen-lite results as plain text (WriteText), an HTML page with a timeline
// (WriteHTML), or JSON (WriteJSON).
//
// Invariants:
//
//   - Every figure is computed from the history or counted by a checker. Faults that were skipped or
//     could not be injected are listed with the reason.
//   - A run passes only if [Run.Problems] is empty, some operations succeeded, and at least one check
//     ran.
//   - The timeline is downsampled to keep the page under 300 KB. Faults and violations are never
//     omitted, so a run with hundreds of violations can exceed this size.
//   - Names, values and errors are escaped in the HTML output.
//
// # Unavailability
//
// For each fault, the report shows the longest outage. An outage is a period in which no client
// completes an operation that requires a quorum. If faults overlap, the entire outage is attributed to
// each of them.
//
// After a fault is removed, the cluster must complete an operation within Run.RecoveryLimit, unless
// another fault is injected in the meantime. The report looks for outages from the time a fault is
// injected until this limit expires.
package report
