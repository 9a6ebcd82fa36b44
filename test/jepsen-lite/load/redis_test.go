package load

import "testing"

func TestRedisChecker(t *testing.T) {
	const (
		taken    = "a take 1-2 value=v n=20; t token 3-4 of=a token=5; "
		overlap  = "exclusion, linearizable holds"
		allKinds = "a lock 1-2 key=native token=1; u unlock 4-5 of=a sure=3; b take 6-7 key=redsync value=b n=9; " +
			"c take 10-11 key=plain value=c n=13; d take 14-15 key=constant value=1 n=17; "
	)
	native := func(times, token string) string {
		return "l lock " + times + " token=" + token + "; u unlock 91-92 of=l sure=90"
	}
	checkHistories(t, redisLock, checkRedis, []historyCase{
		{"native after the release", taken + "f free 8-12 of=a; " + native("5-10", "6"), ""},
		{"native before the release", taken + "f free 11-12 of=a; " + native("5-10", "6"), overlap},
		{"native after the deadline", taken + native("5-21", "6"), ""},
		{"native before the deadline", taken + native("5-19", "6"), overlap},
		{"key while a native holds", native("1-2", "4") + "; a take 5-6 value=v n=20", "exclusion"},
		{"reply after the deadline", "a take 1-30 value=v n=20; " + native("5-21", "6"), ""},
		{"take without a deadline", "a take 1-2 value=v; t token 3-4 of=a false; " + native("5-6", "6"), ""},
		{"release after the deadline", taken + "f free 30-31 of=a false; " + native("5-21", "6"), ""},
		{"native before an unanswered release", taken + "f free 11- of=a; " + native("5-10", "6"), overlap},

		{"native before the end of an extension", taken + "e extend 10-11 of=a n=30; " + native("5-25", "6"), overlap},
		{"extension without a reply", taken + "e extend 10- of=a n=30; " + native("5-25", "6"), ""},
		{"extension after the deadline", taken + "e extend 18-22 of=a n=38; " + native("5-25", "6"), ""},
		{"extension refused in time", taken + "e extend 10-11 of=a false", "lifetime of keys"},
		{"extension refused later", taken + "e extend 10-21 of=a false", ""},
		{"release refused in time", taken + "f free 10-11 of=a false", "lifetime of keys"},
		{"repeated release refused", taken + "f free 10-11 of=a info", ""},
		{"no token in time", "a take 1-2 value=v n=20; t token 3-4 of=a false", "lifetime of keys"},

		{"token falls", taken + "f free 8-9 of=a; " + native("10-11", "4"), "linearizable holds, rising tokens"},
		{"token of a successor", "a take 1-2 value=1 n=20; t token 3-30 of=a token=6; b take 21-22 value=1 n=40; s token 23-24 of=b token=6", ""},
		{
			"equal value taken for a repetition",
			"a take 1-2 value=1 n=20; t token 3-4 of=a token=5; b take 5-6 value=1 n=24; s token 7-8 of=b token=5",
			"exclusion, linearizable holds, rising tokens, unique tokens",
		},
		{"rivals without tokens", "a take 1-2 value=1 n=20; b take 5-6 value=1 n=24", "exclusion"},

		{"late release frees a rival", taken + "f free 10- of=a; b take 21-22 value=v n=40; s token 23-24 of=b false; " + native("23-25", "7"), ""},
		{"late release of another value", taken + "f free 10- of=a; b take 21-22 value=w n=40; " + native("23-25", "7"), "exclusion"},
		{"release in time frees no rival", taken + "f free 10-11 of=a; b take 21-22 value=v n=40; " + native("23-25", "7"), "exclusion"},

		{"all kinds get the lock", allKinds + "e take 40000000000-40000000001 key=shared value=e n=40000000009", ""},
		{"one kind never gets it", allKinds + "e take 40000000000-40000000001 key=shared value=e info", "progress of each kind"},
	})
}
