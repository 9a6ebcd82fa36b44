// Package figure draws the graphs, timelines and charts of the console as HTML with inline SVG.
//
// Each function turns one answer of OverviewService into a fragment of a page, and is safe for concurrent use.
// The same answer always gives the same fragment. Missing fields and indexes out of range are tolerated, so an
// error always means a fault in a template.
//
// All texts of clients pass through humanize.Sanitize and html/template. The fragments contain no script, no
// style attribute and no reference to another file, so they work under the console's content security policy.
// Their look comes from [Stylesheet].
//
// A graph has a size in pixels and scrolls if the page is too narrow. Timelines and charts use percentages, so
// they take the width of the page while their text keeps its size.
package figure
