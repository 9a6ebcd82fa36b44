package main

// safetyBugs give a key a second owner, or destroy data or report success without an error.
func safetyBugs() []bug {
	return []bug{
		{"safety-shard-count", "the number of shards can change while one is held", "client TestShardCountStaysWhileAShardIsHeld", []edit{{
			"internal/core/machine/semaphores.go", "m.version < core.VersionOfShardGuard", "true",
		}}},
		{"safety-delete", "a bulk deletion exceeds its preview", "internal/server TestDeletionStaysWithinItsPreview", []edit{{
			"internal/server/deletion.go", "; previewed {", `; previewed || o.Fingerprint != "" {`,
		}}},
		{"safety-purge", "a purge exceeds its preview", "internal/core/machine TestPurgeLeavesWhatWasHeldAtItsPreview", []edit{{
			"internal/core/machine/cleanup.go", "c.Last, c.Keep,", "c.Last, nil,",
		}}},
		{"safety-batch-prefix", "a bulk send skips an element that it cannot send", "internal/core/machine TestSendAllSendsOnlyAPrefix", []edit{{
			"internal/core/machine/sendall.go", "break // even if a later, smaller element would fit", "continue",
		}}},
		{"safety-batch-retry", "the retry of a bulk send repeats its elements", "internal/core/machine TestTraces", []edit{{
			"internal/core/machine/sendall.go", "m.answerAndStore(", "m.answerResult(",
		}}},
		{"safety-lost-tasks", "an Add after a lost session begins a clean round", "client TestWaitGroupStaysCutShort", []edit{{
			"latch/waitgroup.go", " && !g.keepsCuts", "",
		}}},
		{"safety-reused-id", "a reused request ID reports success for other data", "internal/server TestReusedIDOfCompletedCall", []edit{{
			"internal/core/machine/unary_retry.go", "return digest == m.digestOf(c)", "return true",
		}}},
		{"safety-truncation", "a read during a truncation reports damage", "raftstore/hraft TestReadDuringTruncationIsNoDamage", []edit{
			{"raftstore/hraft/disklog.go", "if errors.Is(err, fs.ErrClosed) {", "if false {"},
			{"raftstore/hraft/damage.go", "errors.Is(err, fs.ErrClosed), ", ""},
		}},
	}
}
