// Command packages builds everything that people install, for `make packages`. Its parts are:
//
//   - deb and rpm: packages for Debian and Ubuntu, and for Red Hat, Fedora and SUSE
//   - tarball: archives for Linux and macOS
//   - image: container images as archives, which need no registry
//   - goproxy: a directory from which Go gets the module coordd.dev
//   - wheel and npm: the clients for Python and TypeScript
//
// SHA256SUMS has the checksums of all files. The same commit always gives the same files: times come from the
// commit, and names are sorted. The directory files has what is added to the programs: the systemd unit, the
// configuration, and the scripts that run when a package is installed or removed.
//
// # Variables of make packages
//
//	VERSION=v1.2.0         the version; by default the tag of the commit, or else Go's pseudo-version
//	PLATFORMS=linux/amd64  build for these of linux/amd64, linux/arm64, darwin/amd64 and darwin/arm64
//	ONLY=deb,image         build these parts
//	DIRTY=1                build although files differ from the commit; the version then ends in dirty
//
// # Tools
//
// Most parts need only Go and git, and none needs a container engine. The wheel needs Python with flit_core. The
// package for npm needs Node.js 20 and npm, which downloads the TypeScript compiler. Both tools work on a copy of
// the sources. A part whose tool is missing is left out with a message, unless ONLY names it: then the build fails.
//
// # Versions
//
// All files have the same version. For npm it has no v, and Python spells it in its own way:
//
//	v1.2.0                                1.2.0
//	v1.2.0-rc.1, -alpha.1, -beta.1        1.2.0rc1, 1.2.0a1, 1.2.0b1
//	v1.2.1-0.20261225000000-0123456789ab  1.2.1.dev20261225000000+g0123456789ab (a commit after v1.2.0)
//	v1.2.0-dirty, other pre-releases      1.2.0.dev0+dirty, and so on
//
// # The manual
//
// Packages and archives contain the directory docs, README.md, and each page that these link to. Their links are
// rewritten for the place where the files are installed. A link to a file that is not installed, such as a source
// file, becomes text that names its path in the sources. The same holds for the READMEs of the two clients.
package main
