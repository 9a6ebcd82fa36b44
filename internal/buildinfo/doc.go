// Package buildinfo reports the version of the running program. It uses the version set at link time,
// if any, and otherwise the build information that Go embeds in the binary. It has no third-party
// dependencies.
package buildinfo
