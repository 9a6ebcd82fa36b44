// Package manpage writes the manual pages of a command and its subcommands. They have the texts of --help,
// because both come from the same cobra.Command. The texts are plain: lines that begin with a space are
// tables and examples, and stay as they are; all others are paragraphs.
package manpage
