// LockManager.query: what the cluster knows, and the requests that still wait in this client (rule K9).

import type { Calls } from "./calls.js";
import * as check from "./check.js";
import { type Identity, identityOf } from "./identity.js";
import type { Description, Party } from "./protocol.js";

export type LockMode = "exclusive" | "shared";

export interface QueryOptions {
  /** Restricts the result to the lock with this name. */
  name?: string | undefined;
  /** Restricts the result to locks whose names start with this prefix. */
  prefix?: string | undefined;
}

export interface LockInfo extends Identity {
  name: string;
  mode: LockMode;
  /** The fencing token of an exclusive holder; otherwise 0n. */
  token: bigint;
  note: string;
}

/** The result of `query`. The cluster reports up to 100 holders and 100 waiters per lock. */
export interface LockManagerSnapshot {
  held: LockInfo[];
  pending: LockInfo[];
}

/** @internal A request of this client that has no result yet. */
export interface LocalRequest {
  mode: LockMode;
  note: string;
  ifAvailable: boolean;
  /** Set once the request has been sent. */
  sessionId?: string;
}

/** How many locks are read at a time. */
const BATCH = 32;

/** @internal */
export async function snapshot(calls: Calls, options: QueryOptions, local: Map<string, LocalRequest[]>): Promise<LockManagerSnapshot> {
  const prefix = check.text("prefix", options.prefix ?? "", 256);
  const candidates =
    options.name === undefined ? [...(await calls.list("lock", prefix)).map(({ name }) => name), ...local.keys()] : [check.name("name", options.name)];
  const names = [...new Set(candidates)].filter((name) => name.startsWith(prefix));
  const locks: LockManagerSnapshot[] = [];
  for (let i = 0; i < names.length; i += BATCH) {
    const batch = names.slice(i, i + BATCH);
    const read = async (name: string): Promise<LockManagerSnapshot> =>
      merge(calls, name, await calls.describe("lock", name), local.get(name) ?? []);
    locks.push(...(await Promise.all(batch.map(read))));
  }
  return { held: locks.flatMap((lock) => lock.held), pending: locks.flatMap((lock) => lock.pending) };
}

function merge(calls: Calls, name: string, lock: Description | undefined, local: LocalRequest[]): LockManagerSnapshot {
  const { holders = [], waiters = [] } = lock ?? {};
  const infoOf = (party: Party): LockInfo => {
    return { name, mode: party.shared ? "shared" : "exclusive", ...identityOf(party), token: BigInt(party.token), note: party.note };
  };
  // The cluster may still list a request that this client has aborted.
  const wanted = new Set(local.map(({ sessionId }) => sessionId));
  const waiting = waiters.filter((party) => identityOf(party).clientId !== calls.clientId || wanted.has(party.session_id));
  const listed = new Set<string | undefined>([...holders, ...waiters].map((party) => party.session_id));
  const unlisted = local
    .filter(({ ifAvailable, sessionId }) => !ifAvailable && !listed.has(sessionId))
    .map(({ mode, note }) => ({ name, mode, clientId: calls.clientId, who: calls.who(), token: 0n, note }));
  return { held: holders.map(infoOf), pending: [...waiting.map(infoOf), ...unlisted] };
}
