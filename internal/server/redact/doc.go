// Package redact removes sensitive data from the output of CollectDebug. Passwords and tokens are
// always removed. Object and client names are removed unless the user chooses to include them.
//
// Each name is replaced with a keyed hash, so a reader can follow an object across files but cannot
// guess its name. In free text, such as a log line, a Redactor might miss a name unless the name is
// quoted or was passed to AddNames.
package redact
