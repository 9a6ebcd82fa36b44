# The coordctl programs of TestBehavior, whose comment describes the protocol.
coordctl=$1 mode=$2 prefix=$3 ttl=$4

fails() { if "$@" >&2; then echo false; else echo true; fi; }

if [ "$mode" = mistakes ]; then
  echo missing_command "$(fails "$coordctl" lock "${prefix}a" -- ./missing)"
  echo failing_command "$(fails "$coordctl" lock "${prefix}a" -- false)"
  echo reentry "$(fails "$coordctl" lock "${prefix}a" -- "$coordctl" lock -w 1s "${prefix}a" -- true)"
  exit
fi

# The loop ends when the test removes its directory.
loop='while printf . >>"$0"; do sleep 0.1; done'
start() {
  "$coordctl" "$1" --ttl "${ttl}s" "$prefix$2" -- sh -c "$3" "$2" >&2 &
  pids="$pids $!" names="$names $2"
}
pids= names=
start lock plain_loop "$loop"
# After TERM, coordctl keeps the lock for as long as its command runs.
[ "$mode" = term ] || start lock ignores_term "trap '' TERM; $loop"
start lock child_process "($loop) & wait"
start elect leader "$loop"
trap 'kill $pids' TERM
echo "$names"
wait
wait
