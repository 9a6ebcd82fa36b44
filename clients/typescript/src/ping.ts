// The readiness check (rule K26).

import type { Calls } from "./calls.js";
import { type Signal, withSignals } from "./cancellation.js";
import { CoorddError } from "./errors.js";
import { afterSilence } from "./waiting.js";

/** Renews a session that cannot exist. The request needs a quorum, but no permission and no quota. */
const REQUEST = { path: "sessions:renew", body: JSON.stringify({ leases: [{ session_id: String(2n ** 64n - 1n) }] }) };

export function ping(calls: Calls, timeout: number, signal: Signal | undefined): Promise<void> {
  const { transport } = calls;
  return withSignals([signal], async (limit) => {
    const cancel = afterSilence(timeout, ({ message }) => limit.abort(transport.unavailable(`ping: ${message}`)));
    const answer = calls.pending(limit, (signal) => transport.send<object>({ ...REQUEST, signal, onceWithin: timeout }));
    const { body } = await answer.finally(cancel);
    if (!("renewals" in body)) throw new CoorddError("ping: unexpected response; check that the endpoints are coordd nodes");
  });
}
