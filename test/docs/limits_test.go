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
	"name of an object":                   "core.MaxName",
	"note of a hold":                      "core.MaxNote",
	"name of a codec":                     "core.MaxCodec",
	"calls that wait for one object":      "machine.MaxWaiters",
	"time limit of a wait":                "machine.MaxTimeLimit",
	"objects in a `LockAll`":              "core.MaxArms",
	"elements that a `Select` offers":     "client.maxSelect",
	"holds that the context of a call":    "core.MaxLineage",
	"edges that a search for a deadlock":  "machine.maxSearchEdges machine.longEntryEdges",
	"lock delay":                          "core.MaxLockDelay",
	"minimum hold":                        "core.MaxMinHold",
	"limit of a semaphore":                "core.MaxPermits",
	"permits of a hold with slots":        "core.MaxSlots",
	"tokens that a call takes":            "core.MaxTokens",
	"delay of an element":                 "core.MaxDelay",
	"value of a candidate":                "core.MaxCandidate",
	"[shards]":                            "core.MaxArms",
	"workers that own shards":             "machine.maxParties",
	"value of a worker":                   "core.MaxWorkerValue",
	"text of an error that a flight":      "client.maxFlightError",
	"counter of a wait group":             "latch.MaxCount",
	"result of a once":                    "core.MaxResult",
	"time after which a once expires":     "core.MaxKeep",
	"idle timeout":                        "core.MinIdleTimeout core.MaxKeep",
	"entries of a map":                    "table.MaxEntries table.MaxBytes",
	"key of a map":                        "core.MaxKey",
	"value of a map":                      "core.MaxValue",
	"element of a channel":                "core.MaxElement",
	"jobs that `Chan.Work`":               "client.maxConcurrency",
	"pause of a worker":                   "core.MinFailurePause core.MaxFailurePause",
	"buffer of a channel":                 "core.MaxCapacity channel.MaxBytes",
	"reason of a failed attempt":          "core.MaxReason",
	"dead letters that one call":          "core.MaxRedrive",
	"objects that one preview":            "server.maxPreviewed",
	"holders that `Describe` shows":       "machine.maxParties",
	"TTL (":                               "core.MinTTL core.MaxTTL",
	"name and metadata":                   "core.MaxMetadata",
	"calls that wait, hold":               "session.MaxOpenCalls session.MaxDataBytes",
	"wait groups in which":                "latch.MaxShares",
	"request id":                          "session.MaxRequestID",
	"finished requests":                   "session.MaxEndedRequests",
	"connections of a host":               "admission.b.PerHost",
	"sessions of the Go client":           "admission.StreamsPerClient",
	"calls that wait for the next leader": "admission.StreamsPerClient",
	"other calls in progress":             "admission.CallsPerClient",
	"such calls that wait":                "admission.maxWaitingCalls",
	"changes that wait at the leader":     "admission.maxPendingBytes",
	"watches |":                           "admission.q.Watches admission.q.Wide",
	"new sessions":                        "admission.q.Opens admission.q.Burst",
	"refusals that are answered":          "admission.quickRefusals admission.refusalInterval",
	"endpoints of a Go client":            "client.maxEndpoints",
	"holds of a Python client":            "python._MAX_SESSIONS python._MAX_WAITING",
	"holds of a TypeScript client":        "typescript.MAX_SESSIONS typescript.MAX_WAITING",
	"`sessions`":                          "quota.SessionShare",
	"`holds`":                             "quota.HoldShare",
	"`redis_keys`":                        "quota.NamedShare",
	"`leaderships`":                       "quota.CountShare",
	"`waits`":                             "quota.NamedShare quota.CountShare",
	"`waiting_bytes`":                     "quota.WaitingBytesShare",
	"`context_holds`":                     "quota.CountShare",
	"`semaphores`":                        "quota.CountShare",
	"`slot_ranges`":                       "quota.SlotRangeShare",
	"`limiters`":                          "quota.CountShare",
	"`waitgroups`":                        "quota.CountShare",
	"`onces`":                             "quota.CountShare quota.BytesShare",
	"`maps`":                              "quota.MapShare quota.BytesShare table.Overhead",
	"`channels`":                          "quota.CountShare quota.BytesShare channel.Overhead",
	"open watches":                        "replica.MaxWatches replica.MaxWideWatches",
	"changes that wait for their commit":  "raftstore.c.MaxUncommittedBytes",
	"members |":                           "server.maxMembers",
	"backups that are saved at once":      "server.maxSaves",
	"backup to restore, before version 9": "machine.MaxSnapshotBytes",
	"connections to the client":           "admission.b.Total",
	"TLS handshake":                       "server.handshakeLimit",
	"gRPC message":                        "server.maxMessage",
	"JSON body":                           "gateway.maxBodySize",
	"history for watches":                 "replica.maxChanges",
	"console pages":                       "console.maxStreams console.streamsPerPrincipal",
	"credentials file":                    "rights.maxFileSize rights.maxPrincipals rights.maxRules",
	"value |":                             "keyop.MaxValue",
	"TTL of a key":                        "keyop.MinTTL keyop.MaxTTL",
	"one command":                         "keyop.MaxKeys redis.maxCommand",
	"until a connection is authenticated": "redis.authTimeout redis.maxGreeting",
	"time for a client to accept a reply": "redis.writeTimeout",
}

// statePackages hold the replicated state. Each of their exported limits is on the page, or in internalLimits.
var statePackages = []string{"core", "machine", "session", "keyop", "lock", "election", "latch", "table", "channel", "limiter"}

// internalLimits bound encodings and the work of one log entry. No user can meet them.
var internalLimits = []string{
	"machine.MaxEndsPerEntry", "machine.MaxHashes", "machine.MaxPieceBytes", "machine.MaxSources",
	"machine.MaxTimersPerEntry", "machine.MaxTrace", "machine.MaxValueBytes",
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

// A codeBase has the source of the product by the names of its packages. The test reads the source, because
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
func (b codeBase) compare(page string) (faults []string) {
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
				faults = append(faults, err.Error())
			}
			want = append(want, value)
		}
		if !slices.Equal(documented, want) {
			faults = append(faults, fmt.Sprintf("%q is %d on the page, but %d in %s", beginning, documented, want, limitSources[beginning]))
		}
	}
	for row := range rows {
		faults = append(faults, fmt.Sprintf("limitSources does not have the row %q", row))
	}
	return append(faults, b.undocumented()...)
}

// undocumented returns the exported limits of the replicated state that the page does not have.
func (b codeBase) undocumented() (faults []string) {
	known := slices.Concat(internalLimits, strings.Fields(strings.Join(slices.Collect(maps.Values(limitSources)), " ")))
	for _, pkg := range statePackages {
		for _, m := range exportedLimit.FindAllStringSubmatch(b[pkg], -1) {
			source := pkg + "." + m[1]
			// A limit that is derived from other constants cannot be evaluated, and needs no row of its own.
			if _, err := b.value(source); err == nil && !slices.Contains(known, source) {
				faults = append(faults, "the page does not have the limit "+source)
			}
		}
	}
	return faults
}

// docs/limits.md has the values of the code, and all limits of the replicated state.
func TestLimits(t *testing.T) {
	for _, fault := range readCodeBase(t).compare(read(t, "docs/limits.md")) {
		t.Errorf("docs/limits.md: %s", fault)
	}
}

// TestLimits notices a change on either side.
func TestLimitsNoticeChanges(t *testing.T) {
	base, page := readCodeBase(t), read(t, "docs/limits.md")
	before := len(base.compare(page))
	for _, change := range []struct{ in, from, to string }{
		{"page", "| value of a map | 64 KiB |", "| value of a map | 64 MiB |"},
		{"page", "| value of a map | 64 KiB |\n", ""},
		{"page", "| value of a map |", "| keys of a queue | 7 |\n| value of a map |"},
		{"quota", "1<<20 + 1<<16", "1 << 20"},
		{"lock", "const MaxSlotRanges", "const MaxReaders = 7\nconst MaxSlotRanges"},
		{"admission", "{&q.Wide, 24}", "{&q.Wide, 32}"},
		{"python", "_MAX_WAITING = 1_000", "_MAX_WAITING = 2_000"},
	} {
		changed := maps.Clone(base)
		changed["page"] = page
		changed[change.in] = strings.Replace(changed[change.in], change.from, change.to, 1)
		if faults := changed.compare(changed["page"]); len(faults) != before+1 {
			t.Errorf("%q instead of %q in %s gives the faults %q, want one more than before", change.to, change.from, change.in, faults)
		}
	}
}
