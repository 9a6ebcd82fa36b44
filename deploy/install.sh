#!/bin/sh
# `make install` and `make uninstall` run this script from the repository root, with DESTDIR, bindir, datadir,
# mandir, VERSION and MAKE set. The script must work on both Linux and macOS.
set -eu
umask 022

fail() {
	echo "make $target: $*" >&2
	exit 1
}

# destination prints the installation path for a directory. It handles a leading ~, which some shells do not
# expand in PREFIX=~/.local.
destination() {
	case $1 in
	/*) printf '%s' "$DESTDIR$1" ;;
	\~/*) printf '%s' "$DESTDIR$HOME${1#\~}" ;;
	*) fail "$1 is not an absolute path; try PREFIX=\"\$HOME/.local\"" ;;
	esac
}

# is_current succeeds if a program in bin is newer than its sources and has the requested version.
is_current() {
	[ -x "bin/$1" ] || return 1
	[ -z "$(find . -type f \( -name '*.go' -o -name go.mod -o -path './internal/*' \) -newer "bin/$1" 2>/dev/null)" ] || return 1
	[ -z "$VERSION" ] || "bin/$1" version | tr ' ' '\n' | grep -qxF -e "$VERSION"
}

# build_if_needed builds only when run by the checkout's owner, so that sudo leaves no root-owned files behind.
build_if_needed() {
	if is_current coordd && is_current coordctl; then
		return
	fi
	[ -O . ] || fail "the programs in bin are missing or out of date; first run \`make build${VERSION:+ VERSION=$VERSION}\` without sudo"
	"$MAKE" build
}

# completion_file prints the path where a shell looks for a program's completion script.
completion_file() {
	case $1 in
	bash) printf '%s' "$data/bash-completion/completions/$2" ;;
	zsh) printf '%s' "$data/zsh/site-functions/_$2" ;;
	fish) printf '%s' "$data/fish/vendor_completions.d/$2.fish" ;;
	esac
}

# put MODE FILE PATH installs a file.
put() {
	{ mkdir -p "${3%/*}" && install -m "$1" "$2" "$3"; } ||
		fail "cannot write $3; use sudo, or install for yourself with PREFIX=\"\$HOME/.local\""
}

# install_program NAME SECTION installs a program along with its generated man pages and completions.
install_program() {
	put 755 "bin/$1" "$bin/$1"
	"bin/$1" man "$work/$1"
	for page in "$work/$1"/*; do
		put 644 "$page" "$man/man$2/${page##*/}"
	done
	for shell in bash zsh fish; do
		"bin/$1" completion "$shell" >"$work/completion"
		put 644 "$work/completion" "$(completion_file "$shell" "$1")"
	done
	printf 'installed %s with its manual pages and completions\n' "$bin/$1"
}

# uninstall_program NAME SECTION removes a program's files, whichever version installed them. It leaves shared
# directories in place, as well as other programs' man pages that have the same prefix.
uninstall_program() {
	if [ ! -e "$bin/$1" ]; then
		printf '%s is not installed\n' "$bin/$1"
	fi
	rm -f "$bin/$1" "$man/man$2/$1.$2"
	for page in "$man/man$2/$1"-*."$2"; do
		if grep -qs '^\.TH .* "coordd manual"$' "$page"; then
			rm -f "$page"
		fi
	done
	for shell in bash zsh fish; do
		rm -f "$(completion_file "$shell" "$1")"
	done
}

target=$1
bin=$(destination "$bindir")
data=$(destination "$datadir")
man=$(destination "$mandir")

case $target in
install)
	build_if_needed
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	install_program coordctl 1
	install_program coordd 8
	;;
uninstall)
	uninstall_program coordctl 1
	uninstall_program coordd 8
	;;
*) fail "unknown target" ;;
esac
