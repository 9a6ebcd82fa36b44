// Package manpage generates manual pages for a cobra command and its subcommands from their --help
// text. Indented lines, such as tables and examples, are reproduced verbatim. All other lines are
// formatted as paragraphs.
//
// cobra/doc writes the pages. It reads help text as Markdown, so this package converts the plain text first.
package manpage
