package docs

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// limitSources names the constants and defaults behind each row of docs/limits.md, in the order of the row's
// numbers. The key is the beginning of the row. A source is the name of a Go package, or python or typescript,
// and a name in it.
var limitSources = map[string]string{
	"object name":                                    "core.MaxName",
	"note attached to a hold":                        "core.MaxNote",
	"codec name":                                     "core.MaxCodec",
	"waiters per object":                             "machine.MaxWaiters",
	"wait timeout":                                   "machine.MaxTimeLimit",
	"objects in a `LockAll`":                         "core.MaxArms",
	"elements that a `Select` offers":                "client.maxSelect",
	"holds carried in a call's context":              "core.MaxLineage",
	"edges searched by deadlock detection":           "machine.maxSearchEdges machine.longEntryEdges",
	"lock delay":                                     "core.MaxLockDelay",
	"minimum hold":                                   "core.MaxMinHold",
	"permits per semaphore":                          "core.MaxPermits",
	"numbered permits (slots) per hold":              "core.MaxSlots",
	"tokens that a call takes":                       "core.MaxTokens",
	"delay of an element":                            "core.MaxDelay",
	"election candidate value":                       "core.MaxCandidate",
	"[shards]":                                       "core.MaxArms",
	"workers that own shards":                        "machine.maxParties",
	"shard worker value":                             "core.MaxWorkerValue",
	"error message shared by a flight":               "client.maxFlightError",
	"wait group counter":                             "latch.MaxCount",
	"result of a once":                               "core.MaxResult",
	"time after which a once expires":                "core.MaxKeep",
	"idle timeout":                                   "core.MinIdleTimeout core.MaxKeep",
	"entries per map":                                "table.MaxEntries table.MaxBytes",
	"map key":                                        "core.MaxKey",
	"map value":                                      "core.MaxValue",
	"channel element":                                "core.MaxElement",
	"batch of a bulk send":                           "core.MaxBatch core.MaxBatchBytes",
	"batch that a worker":                            "core.MaxBatch core.MaxPrefetchBytes",
	"encoded select":                                 "protocol.maxUnsplit",
	"jobs that `Chan.Work`":                          "client.maxConcurrency",
	"worker backoff":                                 "retry.MinFailurePause retry.MaxFailurePause",
	"channel buffer":                                 "core.MaxCapacity channel.MinSizeLimit",
	"page of a list of jobs":                         "server.listMax server.jobPageBytes",
	"reason for a failed attempt":                    "core.MaxReason",
	"dead letters redriven per call":                 "core.MaxRedrive",
	"objects per deletion preview":                   "server.maxPreviewed",
	"entries in each of the holder and waiter lists": "machine.maxParties",
	"TTL (":                             "core.MinTTL core.MaxTTL",
	"name and metadata":                 "core.MaxMetadata",
	"open calls":                        "session.MaxOpenCalls session.MaxCallsForHold session.MaxCallsForResult",
	"data in stored results":            "session.MaxDataBytes",
	"unacknowledged channel elements":   "session.MaxHeldBytes",
	"wait groups with open tasks":       "latch.MaxShares",
	"request id":                        "session.MaxRequestID",
	"unrelated request IDs":             "session.MaxIDRanges",
	"finished requests":                 "session.MaxEndedRequests",
	"connections per host":              "",
	"sessions of the Go client":         "admission.defaultStreams",
	"calls waiting for a new leader":    "admission.defaultStreams",
	"other calls in progress":           "admission.defaultCalls",
	"blocked calls per gRPC connection": "admission.maxWaitingCalls",
	"writes queued at the leader":       "admission.maxPendingBytes",
	"watches |":                         "admission.defaultWatches",
	"new sessions":                      "admission.defaultOpens admission.defaultBurst",
	"rejections returned without delay": "admission.quickRefusals admission.refusalInterval",
	"endpoints of a Go client":          "pool.MaxEndpoints",
	"holds per Python client":           "python._MAX_SESSIONS python._MAX_WAITING",
	"holds per TypeScript client":       "typescript.MAX_SESSIONS typescript.MAX_WAITING",
	"`sessions`":                        "quota.SessionShare",
	"`holds`":                           "quota.HoldShare",
	"`redis_keys`":                      "quota.NamedShare",
	"`leaderships`":                     "quota.CountShare",
	"`waits`":                           "quota.NamedShare quota.CountShare",
	"`waiting_bytes`":                   "quota.WaitingBytesShare",
	"`context_holds`":                   "quota.CountShare",
	"`semaphores`":                      "quota.CountShare",
	"`slot_ranges`":                     "quota.SlotRangeShare",
	"`limiters`":                        "quota.CountShare",
	"`waitgroups`":                      "quota.CountShare",
	"`onces`":                           "quota.CountShare quota.BytesShare quota.OnceOverdraft",
	"`maps`":                            "quota.MapShare quota.BytesShare table.Overhead",
	"`channels`":                        "quota.CountShare quota.BytesShare channel.Overhead",
	"open watches":                      "replica.MaxWatches",
	"uncommitted writes":                "raftstore.c.MaxUncommittedBytes",
	"members |":                         "server.maxMembers",
	"concurrent backups":                "server.maxSaves",
	"connections to the client":         "node.withoutBudget node.reservedAdminConnections",
	"TLS handshake":                     "certs.handshakeTimeout pool.connectTimeout pool.maxHandshakeTimeout",
	"new gRPC streams":                  "admission.streamsPerCore admission.streamBurst",
	"gRPC message":                      "server.maxMessage",
	"JSON body":                         "gateway.maxBodySize",
	"history for watches":               "replica.maxChanges replica.maxTextBytes",
	"buffers of [slow watches]":         "watchbuffer.MaxBytes",
	"results of console forms":          "console.maxSubmissions",
	"live console pages":                "console.maxStreams console.streamsPerPrincipal",
	"a settings, certificate, key, token or password file": "input.MaxFileSize",
	"credentials file":                    "input.MaxFileSize rights.maxPrincipals rights.maxRules rights.maxIssuers rights.maxMappings",
	"bearer token":                        "oidc.MaxTokenBytes",
	"keys of one token issuer":            "oidc.maxKeys oidc.maxResponseBytes",
	"value |":                             "keyop.MaxValue",
	"TTL of a key":                        "keyop.MinTTL keyop.MaxTTL",
	"one command":                         "keyop.MaxKeys redis.maxCommand",
	"until a connection is authenticated": "redis.authTimeout redis.maxGreeting",
	"time for a client to accept a reply": "redis.writeTimeout",
}

// statePackages hold the replicated state. Each of their exported limits is on the page, or in internalLimits.
var statePackages = []string{"core", "machine", "session", "keyop", "lock", "election", "latch", "table", "channel", "limiter"}

// internalLimits bound encodings and the work of one log entry. No user can reach them.
var internalLimits = []string{
	"machine.MaxEndsPerEntry", "machine.MaxHashes", "machine.MaxPieceBytes", "machine.MaxSources",
	"machine.MaxTimersPerEntry", "machine.MaxTrace", "machine.MaxValueBytes",
	"machine.MaxSnapshotBytes", // applies only to the replay of logs from before version 9
}

var (
	packageClause = regexp.MustCompile(`(?m)^package (\w+)$`)
	exportedLimit = regexp.MustCompile(`(?m)^(?:\t|const )(M(?:ax|in)[A-Z]\w*) += `)
	quantity      = regexp.MustCompile(`(2\^)?(\d+(?:,\d{3})*)(?: (KiB|MiB|GiB|ms|s|h|days)\b)?`)
	units         = map[string]int64{
		"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30,
		"ms": int64(time.Millisecond), "s": int64(time.Second), "h": int64(time.Hour), "days": int64(24 * time.Hour),
	}
	nanoseconds = strings.NewReplacer("time.Millisecond", "1e6", "time.Second", "1e9", "time.Minute", "60e9", "time.Hour", "3600e9")
)

// A codeBase maps package names to their source code. The test reads the source, because
// many limits are not exported, and some are not in Go.
type codeBase map[string]string

func readCodeBase(t *testing.T) codeBase {
	t.Helper()
	base := codeBase{}
	for _, file := range tracked(t, "*.go", ":!*_test.go", ":!test", ":!examples", ":!deploy", ":!api") {
		text := read(t, file)
		if m := packageClause.FindStringSubmatch(text); m != nil {
			base[m[1]] += text
		}
	}
	for _, language := range []string{"python", "typescript"} {
		for _, file := range tracked(t, path.Join("clients", language, "src")) {
			base[language] += read(t, file)
		}
	}
	return base
}

// value returns the value of a constant, or the default of a field. Durations are in nanoseconds.
func (b codeBase) value(source string) (int64, error) {
	pkg, name, _ := strings.Cut(source, ".")
	var lines strings.Builder // searching a whole package with the pattern would take seconds
	for line := range strings.Lines(b[pkg]) {
		if strings.Contains(line, name) {
			lines.WriteString(line)
		}
	}
	name = regexp.QuoteMeta(name)
	// The forms are "name = value" with an optional comment, and {&name, value} in a table of defaults.
	definition := regexp.MustCompile(`(?m)^\s*(?:const )?` + name + ` += ([^/#;\n]+)|\{&` + name + `, ([^}]+)\}`)
	found := definition.FindAllStringSubmatch(lines.String(), -1)
	if len(found) != 1 {
		return 0, fmt.Errorf("%s has %d definitions, want one", source, len(found))
	}
	result, err := types.Eval(token.NewFileSet(), nil, token.NoPos, nanoseconds.Replace(found[0][1]+found[0][2]))
	if err != nil {
		return 0, fmt.Errorf("evaluate %s: %w", source, err)
	}
	value, _ := constant.Int64Val(constant.ToInt(result.Value))
	return value, nil
}

// quantities returns the numbers in a text, with sizes in bytes and durations in nanoseconds.
func quantities(text string) (values []int64) {
	for _, m := range quantity.FindAllStringSubmatch(text, -1) {
		n, _ := strconv.ParseInt(strings.ReplaceAll(m[2], ",", ""), 10, 64) // a number that is too large differs from every limit
		if m[1] != "" {
			n = 1 << n
		}
		values = append(values, n*units[m[3]])
	}
	return values
}

// compare returns the differences between the tables of a page and the code.
func (b codeBase) compare(page string) (problems []string) {
	rows := map[string]bool{}
	for line := range strings.Lines(page) {
		if row, ok := strings.CutPrefix(line, "| "); ok && !strings.HasPrefix(row, "what |") {
			rows[strings.TrimSpace(row)] = true
		}
	}
	for _, beginning := range slices.Sorted(maps.Keys(limitSources)) {
		var documented, want []int64
		for row := range rows {
			if strings.HasPrefix(row, beginning) {
				_, limit, _ := strings.Cut(row, " | ")
				documented = append(documented, quantities(limit)...)
				delete(rows, row)
			}
		}
		for source := range strings.FieldsSeq(limitSources[beginning]) {
			value, err := b.value(source)
			if err != nil {
				problems = append(problems, err.Error())
			}
			want = append(want, value)
		}
		if !slices.Equal(documented, want) {
			problems = append(problems, fmt.Sprintf("%q is %d on the page, but %d in %s", beginning, documented, want, limitSources[beginning]))
		}
	}
	for row := range rows {
		problems = append(problems, fmt.Sprintf("limitSources has no entry for the row %q", row))
	}
	return append(problems, b.undocumented()...)
}

// undocumented returns the exported limits of the replicated state that the page omits.
func (b codeBase) undocumented() (problems []string) {
	known := slices.Concat(internalLimits, strings.Fields(strings.Join(slices.Collect(maps.Values(limitSources)), " ")))
	for _, pkg := range statePackages {
		for _, m := range exportedLimit.FindAllStringSubmatch(b[pkg], -1) {
			source := pkg + "." + m[1]
			// A limit that is derived from other constants cannot be evaluated, and needs no row of its own.
			if _, err := b.value(source); err == nil && !slices.Contains(known, source) {
				problems = append(problems, "the page omits the limit "+source)
			}
		}
	}
	return problems
}

// docs/limits.md matches the code and lists all limits of the replicated state.
func TestLimits(t *testing.T) {
	for _, problem := range readCodeBase(t).compare(read(t, "docs/limits.md")) {
		t.Errorf("docs/limits.md: %s", problem)
	}
}

// TestLimits notices a change on either side.
func TestLimitsNoticeChanges(t *testing.T) {
	base, page := readCodeBase(t), read(t, "docs/limits.md")
	before := len(base.compare(page))
	for _, change := range []struct{ in, from, to string }{
		{"page", "| map value | 64 KiB |", "| map value | 64 MiB |"},
		{"page", "| map value | 64 KiB |\n", ""},
		{"page", "| map value |", "| keys of a queue | 7 |\n| map value |"},
		{"quota", "1<<20 + 1<<16", "1 << 20"},
		{"lock", "const MaxSlotRanges", "const MaxReaders = 7\nconst MaxSlotRanges"},
		{"admission", "defaultOpens   = 500", "defaultOpens   = 600"},
		{"python", "_MAX_WAITING = 1_000", "_MAX_WAITING = 2_000"},
	} {
		changed := maps.Clone(base)
		changed["page"] = page
		changed[change.in] = strings.Replace(changed[change.in], change.from, change.to, 1)
		if problems := changed.compare(changed["page"]); len(problems) != before+1 {
			t.Errorf("%q instead of %q in %s gives the problems %q, want one more than before", change.to, change.from, change.in, problems)
		}
	}
}
