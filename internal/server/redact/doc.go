// Package redact removes from texts what must not leave a cluster: passwords and tokens always, and the
// names of objects and clients unless the user wants to include them. CollectDebug uses it.
//
// A name is replaced by a keyed hash, so that a reader can follow one object through all files without
// learning or guessing its name. In free text, such as a line of the log, a Redactor recognizes a name if
// it stands in quotation marks or if it was given to AddNames. It cannot recognize all others.
package redact
