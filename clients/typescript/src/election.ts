import type { Call, Grant } from "./call.js";
import { type Calls, orNull } from "./calls.js";
import * as check from "./check.js";
import { Hold } from "./hold.js";
import { type Identity, identityOf } from "./identity.js";
import { Loop, runWithGrace } from "./loops.js";
import { ACQUIRE, type AcquireOptions, durationOf, graceOf, signalOf, splitArguments, type Waiting, waitOf, type WatchOptions } from "./options.js";
import type { Change, Changes, Party } from "./protocol.js";
import { ignore } from "./waiting.js";
import { watch } from "./watch.js";

const MAX_VALUE_BYTES = 4096;

export interface CampaignOptions extends AcquireOptions {
  /** How long other candidates must wait to take over if this leader's lease expires, in ms. Default: 0. */
  lockDelay?: number | undefined;
}

export interface LeadOptions extends Pick<CampaignOptions, "lockDelay"> {
  /** Cancels the campaign. If this process is already the leader, aborting the signal starts the grace period. */
  signal?: AbortSignal | undefined;
  /**
   * How long the callback has to finish after `signal` aborts, in ms. When this time is up, the leadership's signal aborts too.
   * Default: 0.
   */
  grace?: number | undefined;
}

export interface Leader extends Identity {
  value: string;
  /** The leader's fencing token. */
  token: bigint;
}

/** Represents the leadership of an election. Its signal aborts when the leader resigns or loses leadership. */
export class Leadership extends Hold {
  /** @internal */
  constructor(
    grant: Grant,
    /** The fencing token, which is higher than any previous leader's. */
    readonly token: bigint,
  ) {
    super(grant, "elections:resign", "leadership");
  }

  /** Publishes a new leader value. If this rejects with an OutcomeUnknownError, leadership is lost. */
  async proclaim(value: string, ...extra: []): Promise<void> {
    check.noMore(extra);
    await this.change("elections:proclaim", "leadership", { value: check.text("value", value, MAX_VALUE_BYTES) });
  }

  /** Gives up leadership. Equivalent to `release`. */
  resign(): Promise<void> {
    return this.release();
  }
}

/** Elects a single leader among processes. Candidates are elected in FIFO order. */
export class Election {
  readonly #calls: Calls;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, name: string) {
    this.#calls = calls;
    this.name = check.name("the election name", name);
  }

  /** Waits to become the leader, then publishes `value`, such as this process's address. The value is limited to 4 KiB. */
  campaign(value: string, options?: Waiting<CampaignOptions>): Promise<Leadership>;
  campaign(value: string, options: CampaignOptions): Promise<Leadership | null>;
  async campaign(value: string, given?: CampaignOptions, ...extra: unknown[]): Promise<Leadership | null> {
    const options = check.options(given, [...ACQUIRE, "lockDelay"], extra);
    return orNull(options.ifAvailable, this.#calls.acquire(this.#call(value, options, this.#calls.scopes.site()), leadershipOf));
  }

  /**
   * Waits to become the leader and then runs the callback. It keeps retrying while the cluster is unavailable.
   *
   * If leadership is lost, `run` waits for the callback to finish and campaigns again. If the callback finishes while
   * this process is still the leader, `run` resigns and settles with the callback's result or error. While campaigning,
   * it can reject with the signal's reason, a RefusedError or a ClientClosedError.
   */
  run<T>(value: string, callback: (leadership: Leadership) => T): Promise<Awaited<T>>;
  run<T>(value: string, options: LeadOptions, callback: (leadership: Leadership) => T): Promise<Awaited<T>>;
  async run<T>(value: string, ...rest: [(leadership: Leadership) => T] | [LeadOptions, (leadership: Leadership) => T]): Promise<T> {
    const [{ signal, lockDelay, grace: given = 0 }, callback] = splitArguments(rest, ["signal", "lockDelay", "grace"]);
    const grace = graceOf(given);
    const call = this.#call(value, { signal, lockDelay }, this.#calls.scopes.site());
    const loop = new Loop(this.#calls, call.what, signal);
    call.onAccepted = loop.establish;
    for (;;) {
      const leadership = await loop.retry(() => this.#calls.acquire(call, leadershipOf));
      const result = runWithGrace(leadership, signal, grace, callback);
      await result.catch(ignore);
      await leadership.resign().catch(ignore);
      if (!leadership.lost) return result;
    }
  }

  /**
   * Yields the current leader, and yields again after every change. A null value means that there is no leader. The
   * iterator reconnects after outages.
   */
  async *observe(options?: WatchOptions, ...extra: []): AsyncGenerator<Leader | null, void, undefined> {
    const signal = signalOf(options, extra);
    const loop = new Loop(this.#calls, `election ${JSON.stringify(this.name)}`, signal);
    let last: Leader | null | undefined;
    for (;;) {
      for await (const changes of watch(loop, "election", { name: this.name })) {
        loop.establish();
        for (const leader of leadersIn(changes)) {
          if (last === undefined || !sameLeader(leader, last)) yield (last = leader);
        }
      }
    }
  }

  /** Returns the current leader, or null if there is no leader. */
  async leader(...extra: []): Promise<Leader | null> {
    check.noMore(extra);
    return leaderOrNull(await getLeader(this.#calls, this.name));
  }

  #call(value: string, options: CampaignOptions, site: string | undefined): Call {
    const { name } = this;
    const lockDelay = durationOf("lockDelay", options.lockDelay, 0, check.DAY);
    return {
      what: `leadership of ${JSON.stringify(name)}`,
      path: "elections:campaign",
      body: { name, value: check.text("value", value, MAX_VALUE_BYTES), lock_delay: lockDelay },
      queue: [name],
      subject: { kind: "election", name, mode: "exclusive" },
      site,
      lockDelay: options.lockDelay,
      ...waitOf(options),
    };
  }
}

/** @internal Returns the leader of an election without fetching its candidates. */
export async function getLeader(calls: Calls, name: string): Promise<Party | undefined> {
  const answer = await calls.ask<{ value: string; term: string; leader: Party }>(`elections:leader?name=${encodeURIComponent(name)}`);
  return answer && { ...answer.leader, value: answer.value, token: answer.term };
}

function leadershipOf({ term }: { term: string }, grant: Grant): Leadership {
  return new Leadership(grant, BigInt(term));
}

function leaderOf(holder: Party | Change): Leader {
  return { value: holder.value, token: BigInt(holder.token), ...identityOf(holder) };
}

/** @internal A holder in its lock-delay does not lead. */
export function leaderOrNull(holder: Party | null | undefined): Leader | null {
  return holder && !holder.delayed ? leaderOf(holder) : null;
}

/** @internal */
export function sameLeader(a: Leader | null | undefined, b: Leader | null | undefined): boolean {
  return a?.token === b?.token && a?.value === b?.value;
}

/** @internal Yields the states of the election that one response of a watch shows. */
export function* leadersIn({ present, changes = [] }: Partial<Changes>): Generator<Leader | null> {
  if (present) yield leaderOrNull(present.holders[0]);
  for (const change of changes) {
    const ended = change.type === "CHANGE_TYPE_ENDED" || change.type === "CHANGE_TYPE_DELAYED";
    if (change.type === "CHANGE_TYPE_GRANTED" || change.type === "CHANGE_TYPE_PROCLAIMED") yield leaderOf(change);
    else if (ended && change.end_reason !== "END_REASON_TRANSFERRED") yield null; // a transfer leaves no vacancy
  }
}
