// Package figure renders the console's graphs, timelines and charts as HTML with inline SVG.
//
// Each function converts one OverviewService response into a page fragment. The functions are deterministic
// and safe for concurrent use. They tolerate missing fields and out-of-range indexes, so an error always
// indicates a bug in a template.
//
// All client-supplied text passes through display.Sanitize and html/template. To comply with the console's
// content security policy, fragments contain no scripts, style attributes or references to other files.
// [Stylesheet] provides their styles.
//
// Graphs are sized in pixels and scroll if the page is too narrow. Timelines and charts are sized in
// percentages, so they fill the page width without scaling their text.
package figure
