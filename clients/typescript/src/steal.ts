// The option `steal`. The request waits ahead of all others, and the holds of the lock are revoked without `now`.
// So each holder is told, and keeps the lock until it has stopped or its lease has ended: there are never two.

import type { Call } from "./call.js";
import type { Calls } from "./calls.js";
import { type Signal, withSignals } from "./cancellation.js";
import { isRefusal } from "./errors.js";
import { sleep } from "./waiting.js";

const HIGHEST_PRIORITY = 2 ** 31 - 1;
const FIRST_PAUSE = 20;
const LONGEST_PAUSE = 500;

/** Runs the call for a lock, and revokes whoever holds the lock until the call has ended. */
export function steal<H>(calls: Calls, name: string, call: Call, acquire: (call: Call) => Promise<H>): Promise<H> {
  return withSignals([call.signal], async (signal) => {
    let own: string | undefined;
    const result = acquire({
      ...call,
      body: { ...call.body, priority: HIGHEST_PRIORITY },
      queue: [name, HIGHEST_PRIORITY],
      steals: true,
      signal,
      onSession: (session, requestId) => {
        own = session.id;
        call.onSession?.(session, requestId);
      },
    });
    const revoking = revokeHolders(calls, name, () => own, signal).catch((error: unknown) => signal.abort(error));
    try {
      return await result;
    } finally {
      signal.abort();
      await revoking;
    }
  });
}

/** Ends only with an error or with the signal. It looks again and again, because another steal may be served first. */
async function revokeHolders(calls: Calls, name: string, own: () => string | undefined, signal: Signal): Promise<never> {
  for (let pause = FIRST_PAUSE; ; pause = Math.min(2 * pause, LONGEST_PAUSE)) {
    await sleep(pause, signal);
    if (own() === undefined) continue;
    const lock = await calls.describe("lock", name, signal);
    // Until the request is in the queue, a revocation would only pass the lock to the next waiter.
    if (!lock?.waiters.some((waiter) => waiter.session_id === own())) continue;
    for (const { session_id, seq, revoked, delayed } of lock.holders) {
      if (revoked || delayed) continue;
      // The request names the hold, because its session may have gone on to another lock by now.
      await calls.ask("holds:revoke", { kind: "KIND_LOCK", name, session_id, seq }, signal).catch((error: unknown) => {
        if (!isRefusal(error, "UNKNOWN_OUTCOME")) throw error;
      });
    }
  }
}
