// Package contract provides the simulation with workloads that check the documented result of each API call.
//
// The jepsen-lite workloads make a few kinds of calls on shared objects, and check the history afterwards. The
// workloads in this package cover the rest of the API. They run short scenarios, each with its own sessions and its own
// objects under "contract/". Nobody else uses those objects, so every call has one correct result, no matter how often
// a fault forces it to be retried.
//
// An unexpected result is a violation unless the scenario was disturbed: it lost a session, ran out of time, or ran
// before the cluster was upgraded. The scenario is then inconclusive. A long search fails unless each scenario has passed
// at least once.
//
// The scenarios for the Go client are functions. Those for gRPC, JSON and Redis are the files in scripts.
//
// # Scripts
//
// Each line of a script is a call, optionally followed by an arrow and the expected result:
//
//	first=a.Lock names:@x -> token>0
//	b.Lock names:@x try:true -> BUSY
//	DescribeObject kind:KIND_LOCK name:@x -> description.holders.0.token=$first.token
//	redis SET @x value NX -> nil
//
// A call has the form [LABEL=][SESSION.]METHOD, followed by the request in the protobuf text format. Sessions are opened
// on first use. The label is the request ID, and names the response. For a streaming method, "|" separates the
// requests; one response is read after each request, and the last one is the result.
//
// The expected result is either an error reason (with "|" between alternatives), or conditions of the form PATH=VALUE or
// PATH>NUMBER. In a path, a list is followed by an index, by # for its length, or by * for every element. The following
// are substituted:
//
//	@x           the name of the scenario's object x; @ alone is the common prefix
//	$a           the ID of session a
//	$LABEL.PATH  a field of an earlier response
//	$long        a string that is too long for a name or a note
//
// A line may begin with one of these keywords:
//
//	start CALL   make a call that must wait, and continue once it is queued
//	await LABEL  get the result of a started call
//	until CALL   repeat a read until it has the expected result
//	assume CALL  end the scenario as inconclusive if the result differs, for example because it depends on timing
//	abandon a    stop renewing session a, which the script is about to end
//	redis ARGS   send a Redis command; the expected result is a regular expression for the reply
package contract
