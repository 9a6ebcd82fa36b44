package run

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/core"
)

// Environment variables that coordctl sets for the command.
const (
	envToken   = "COORD_FENCING_TOKEN"
	envName    = "COORD_LOCK_NAME"
	envKind    = "COORD_LOCK_KIND"
	envSession = "COORD_SESSION_ID"
	envLineage = "COORD_LINEAGE"
	envElement = "COORD_ELEMENT"
	envAttempt = "COORD_ATTEMPT"
	envSlot    = "COORD_SLOT"

	// A nested coordctl passes these variables on, because its command is still working on the same shard.
	envShard      = "COORD_SHARD"
	envShardCount = "COORD_SHARD_COUNT"

	envDeadChannel  = "COORD_DEAD_CHANNEL"
	envDeadAttempts = "COORD_DEAD_ATTEMPTS"
	envDeadReason   = "COORD_DEAD_REASON"
)

// childEnv returns the command's environment. It omits the variables of an outer coordctl, so that the
// command does not mistake the outer fencing token for the inner lock's.
func childEnv(environ []string, held ancestor, token client.Token, session client.SessionID, ancestors lineage) []string {
	env := make([]string, 0, len(environ)+7)
	for _, kv := range environ {
		switch key, _, _ := strings.Cut(kv, "="); key {
		case envToken, envName, envKind, envSession, envLineage, envElement, envAttempt,
			envSlot, envDeadChannel, envDeadAttempts, envDeadReason:
		default:
			env = append(env, kv)
		}
	}
	if token != 0 {
		env = append(env, envToken+"="+token.String())
	}
	return append(env,
		envName+"="+held.name,
		envKind+"="+core.Kind(held.kind).String(),
		envSession+"="+string(session),
		envLineage+"="+ancestors.with(held).String())
}

// lookUpCluster fetches the cluster ID if the claim has no hold ID from which to derive it. The lookup needs an
// extra connection, so it is done only if --endpoints is set. Nested commands do not inherit that flag, and so
// might use a different cluster.
func (r *runner) lookUpCluster(ctx context.Context) {
	if r.Endpoints != "" && len(r.argv) > 0 && !slices.Contains(lineageKinds(), r.claim.Kind) {
		r.clusterID = cmp.Or(r.FetchClusterID(ctx), "unknown") // nested commands must then use the same endpoints
	}
}

// clusterEnv returns the variable that lets a nested coordctl detect that it uses a different cluster.
// hold may be empty.
func (r *runner) clusterEnv(hold client.HoldID) []string {
	id, _, _ := strings.Cut(string(hold), ".")
	if id = cmp.Or(id, r.clusterID); id == "" {
		return nil
	}
	return []string{app.OuterClusterEnv(id, r.targets)}
}
