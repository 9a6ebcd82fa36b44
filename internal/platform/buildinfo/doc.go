// Package buildinfo reports the version of the running program. It uses the version set at link time,
// if any, and otherwise the build information that Go embeds in the binary. It has no third-party
// dependencies.
//
// release.txt names the latest release, so that versions do not depend on git tags. The tests check it
// against the changelog, and check the versions in the Python and TypeScript sources against it.
package buildinfo
