// Package pool keeps the Go client connected to a cluster. It owns the connections, finds the leader, and makes sure
// that a client talks to one cluster only. It knows nothing about sessions, and never retries a call that has an effect.
//
// A [Pool] keeps one [Link] to every node, so that a failover needs no handshake. A [Route] is the period during which
// one link carries the calls to the leader:
//
//	sessions, watches          renewals, stale reads
//	        │                            │
//	      Route (route.go)               │ the route's link if it responds, or any other
//	        ▼                            ▼
//	┌──────────────┐   ┌──────────────┐   ┌──────────────┐
//	│ target: Link │   │ target: Link │   │ target: Link │  one per address (target.go)
//	└──────┬───────┘   └──────┬───────┘   └──────┬───────┘
//	    Status           AwaitLeader        AwaitLeader     probes (probe.go)
//	       ▼                  ▼                  ▼
//	    leader            follower           follower
//
// # Invariants
//
// Probes and failed calls only record what they have observed. Pool.reconcile then makes all decisions: which link is
// the route, what to dial, and what to probe. It follows four rules, so that thousands of clients do not overwhelm a
// cluster that is already slow:
//
//   - Changing the route ends streams, but never closes a connection.
//   - A link has at most one probe in flight, and a slow probe is awaited rather than repeated.
//   - Everything that is repeated has a jittered backoff.
//   - In a large fleet, whatever is less urgent than a renewal waits for its turn (fleet.go).
//
// # States, timers and recovery rules
//
// The spread grows with the size of the fleet (see [retry.Spread]), and is zero in a small one. A link is silent while
// a Status call is outstanding and nothing at all arrives. A time marked ~ is multiplied by a random factor from 0.5
// to 1. A backoff is half of the time for which the failure has lasted, within the given bounds.
//
//	STATE (NAME IN THE CODE)          CONDITION                             TIMER OR RECOVERY RULE
//
//	The pool
//	comparing (compareEndpoints)      a node can serve a new client         give the other endpoints 100 ms to 1 s; if clusters
//	                                                                        differ, fail, and redial all after 1 s
//	healthy (healthySince)            the route's node can serve            dial the other members 1 s after the first route
//	outage (inOutage)                 the route is missing or slow          dial all members; open a route to the leader; use a
//	                                                                        follower or fail only once no probe is pending
//	founding (chooseRoute)            the leader has no cluster ID yet      wait up to 2 s before using a follower
//	electing (electionWait)           the route to the leader has ended     wait 300 ms before using a follower or failing
//	stable (stableAfter)              something has worked for 2 s          its next failure resets the backoff
//	restored (followRestore)          only a restored cluster responds      switch once a second round of probes confirms it
//	replaced (checkReplaced)          all endpoints are in another cluster  after 30 s, fail with retry.ErrClusterReplaced
//	thawed (DetectFreeze)             the process stood still for 3 s       all links are due and doubtful, in a large fleet only
//	                                                                        after 15 s or for an urgent call; ThawDelay is 2 s
//	strained (NoteStrain)             a renewal is overdue                  restart the delays that derive from the spread
//	congested (noteLatency)           a large fleet's Status took over 1 s  no link is silent for 6 times the excess, up to 40 s
//	                                  in an outage
//
//	The route
//	direct (leads)                    its node is the leader                probe after 10 s of idleness, and every 30 s; a new
//	                                                                        leader is first probed after ~(10 s + spread)
//	forwarded (checkRoute)            its node is a follower                probe likewise; end it when the leader can serve
//	ended (checkRoute)                its node is unsure, unusable or       cancel its streams, and search again
//	                                  behind the newest term
//	unused (awaitUse)                 it has carried only renewals          renew no long poll for up to the spread
//	idle session (waitWhileIdle)      a session has holds but no calls      package client delays its Attach by up to the spread
//	                                                                        or 90% of the TTL, and twice that under strain
//
//	A target
//	due (due)                         its node was elected, a stream or     probe or redial without backoff
//	                                  token failed, or a caller refreshes
//	unsure (unsure)                   new, refreshed, or rejected a call    the search waits for its next probe
//	failing (isProbeDue)              its link is closed, or its node is    probe with a backoff of ~2 s to 10 s; in an outage,
//	                                  neither routed to nor polled          ~20 ms to 1 s, or from ~500 ms if the link is closed
//	                                                                        and a leader is known
//	joining (isJoining)               its node lacks a leader or an ID      probe with a backoff of ~100 ms to 10 s
//	balanced (isBalanced)             a new connection might reach another  if no node can serve, dial a spare after 1 s, and
//	                                  node                                  give it 1 s, doubling to 8 s
//	moved (hasMoved)                  its node has no leader, and its name  treat it as balanced
//	                                  now resolves to another address
//	postponed (isPostponed)           another node serves a large fleet     delay its probe or redial by up to the spread
//	spare (resolveSpare)              a second link is being tried          keep whichever proves better; the next spare waits
//	                                                                        ~250 ms, doubling to 4 s, plus ~spread unless balanced
//
//	A link
//	dialling (dialHedged)             TCP is connecting                     time out after 20 s; in an outage, also make a
//	                                                                        parallel attempt every second
//	opening (isOpening)               TCP is up, but nothing has arrived    time out after 20 s to 1 min, at random
//	hung (isHandshakeOverdue)         it is opening, and no node can serve  after 1 s + ~2 spreads, or ~9 s for a new client, dial
//	                                                                        one spare at a time, and give it at least 1 s
//	polling (awaiting)                its follower has an AwaitLeader call  time out after 33 s; in an outage, probe with a
//	                                                                        backoff of ~1 s to 3 s, plus twice the patience
//	news overdue (isNewsOverdue)      the leader and the polled follower    after 300 ms plus the patience, probe; in a small
//	                                  are both quiet                        fleet, the link is then doubtful
//	overdue (Suspect)                 a call has waited for 500 ms          unless a message arrives, probe after the patience: half
//	                                                                        of the spread, at most 1.5 s, if the link is exclusive
//	stalled (checkNetwork)            a stale read has waited for 500 ms    probe all nodes; after 1 s, try the next node, and if
//	                                                                        none has responded, all links are doubtful
//	doubtful (isForgotten)            a gateway might have dropped it       dial a spare after 100 ms of silence
//	slow (slowAfter)                  silent for 1 s                        renewals and new routes avoid it; a follower gets a
//	                                                                        spare if no other link works
//	unresponsive (unresponsiveAfter)  silent for 3 s                        sessions leave it; the leader gets a spare if no other
//	                                                                        link works, and the search waits 1 s for that
//	closed (closed)                   silent for 20 s, disconnected, or     redial as for a failing target
//	                                  its certificate was rejected
//	full (streamPool)                 streams use half of a proxy's limit,  open overflow connections, which ping after 10 s of
//	                                  or a quarter for a new watch          idleness; other links ping after 1 min; both allow 3 s
//
// Add a rule only with a test that shows a lost lock or an outage without it.
package pool
