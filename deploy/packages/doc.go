// Command packages builds the release artifacts for `make packages`. The build consists of these parts:
//
//   - deb and rpm: packages for Debian, Ubuntu, Red Hat, Fedora and SUSE
//   - tarball: archives for Linux and macOS
//   - image: container image archives, which can be loaded without a registry
//   - goproxy: a file-based Go module proxy that serves coordd.dev
//   - client-module: an archive of the client-only Go module, which has the same path and so must stay out of the proxy
//   - wheel and npm: the Python and TypeScript clients
//
// SHA256SUMS lists the checksum of every artifact. Builds are reproducible, because timestamps come from the commit
// and file names are sorted.
//
// The "files" directory contains the files that ship with the binaries: the systemd unit, the
// configuration, and the scripts that run on installation and removal.
//
// # Make variables
//
//	VERSION=v1.2.0         the version; defaults to the commit's tag, or a Go pseudo-version after the latest release
//	PLATFORMS=linux/amd64  any of linux/amd64, linux/arm64, darwin/amd64 and darwin/arm64
//	ONLY=deb,image         build only these parts
//	DIRTY=1                allow uncommitted changes; the version then ends in "dirty"
//
// # Tools
//
// Most parts require only Go, and git in a checkout. None requires a container engine. The wheel requires Python
// with flit_core. The npm package requires Node.js 26 and npm, which downloads the TypeScript
// compiler. These two client packages are built in a copy of the source tree.
//
// If a tool is missing, the parts that need it are skipped with a message. However, if you explicitly
// requested one of those parts with the ONLY variable, the build fails.
//
// # Versions
//
// All artifacts share one version. The npm package drops the leading v, and the wheel uses Python's version format:
//
//	v1.2.0                                1.2.0
//	v1.2.0-rc.1, -alpha.1, -beta.1        1.2.0rc1, 1.2.0a1, 1.2.0b1
//	v1.2.1-0.20261225000000-0123456789ab  1.2.1.dev20261225000000+g0123456789ab (a commit after v1.2.0)
//	v1.2.1-0                              1.2.1.dev0 (a source archive after v1.2.0)
//	v1.2.0-dirty, other pre-releases      1.2.0.dev0+dirty, and so on
//
// The deb and rpm packages write v1.2.1-0.TIME-COMMIT as 1.2.1~0.TIME.COMMIT.
//
// # The manual
//
// Packages and archives include the docs directory, README.md as overview.md, and every page they link to.
// Links are rewritten to match the installed layout. If a link's target is not installed (a source file, for
// example), the link is replaced with the target's repository path. The Python and TypeScript READMEs
// are processed the same way.
package main
