#!/bin/sh
# Records the behaviour of a release's state machine for TestReleasedBehavior.
#
# The script captures the command logs of the release's scenarios and seeded random histories. The
# release's own code then applies each log as written, and again pinned to each state machine version
# from PREVIOUS to the release's latest. PREVIOUS is the latest version of the previous release.
#
# After a release, add a line here, run it, and commit the new file:
#
#	./record.sh 0.1.0 b9daec5 1
#	./record.sh 0.2.0 ca6b221 3
#	./record.sh 0.3.0 11a6ab38 8
#	./record.sh 0.4.0 0bf7213f 9
#	./record.sh 0.5.0 b101c7f6 10
set -eu

[ $# = 3 ] || { echo "usage: $0 RELEASE COMMIT PREVIOUS" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd)
recording=$here/$1.gob.gz
[ ! -e "$recording" ] || { echo "$recording exists, and recordings must not be rewritten" >&2; exit 1; }

source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git -C "$(git -C "$here" rev-parse --show-toplevel)" archive "$2" | tar -x -C "$source"
package=internal/core/machine
[ -d "$source/$package" ] || package=internal/machine # before 0.3.0
cd "$source/$package"

# Only test files change. Tests run in the order of their file names.
sed "s,internal/core/machine,$package," "$here/../../recording_test.go" >recording_test.go
sed "s,internal/core/machine,$package," "$here/recorder_test.go" >zz_recorder_test.go
sed -i.orig 's/results, events := tr.machine.Apply(/capture(tr.t, tr.index, increment, commands); &/' traceparse_test.go
sed -i.orig 's/results, events := h.machine.Apply(/capture(h.tb, h.index, increment, commands); &/' history_test.go
for file in traceparse_test.go history_test.go; do
	grep -q 'capture(' $file || { echo "cannot find the call to Apply in $file" >&2; exit 1; }
done

# Up to ten seeds of each comparison run, which is too few for the coverage that 0.2.0 requires.
sed -i.orig 's/t.Errorf("no history has reached/t.Logf("no history has reached/' random_test.go
GOWORK=off go test -trimpath -vet=off -short -v -run 'TestTraces|AgainstModel|TestWriteRecording' \
	-skip 'View|Cycles|AgainstModel/^[0-9][0-9]' . -args -record-to "$source/recording" -record-from "$3"
mv "$source/recording" "$recording"
