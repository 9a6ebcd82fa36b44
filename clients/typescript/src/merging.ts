// Lets the first call of a local queue take the calls behind it along (rule K33).
//
// The calls stay in their queue while their group is in flight. Each then takes its turn, and either finds its result or
// continues as if there had been no group. So the order holds, and every refusal comes from a caller's own request.

import type { Call, Merge } from "./call.js";
import { Cancellation, type Signal } from "./cancellation.js";
import { OutcomeUnknownError, outcomeUnknown, UnavailableError } from "./errors.js";
import type { Trace } from "./tracing.js";
import { abortable } from "./waiting.js";

/** Each call for a hold needs its own session and connection. */
const MAX_HOLDS = 32;
const MAX_CHANGES = 1024;

/** While groups are useless, as at a contended semaphore, up to this many calls go alone between two of them. */
const MAX_PAUSE = 64;

/** Idle lines are dropped each time this many lines have been added. */
const SWEEP_INTERVAL = 64;

/** A call in progress. */
export interface Member {
  call: Call;
  /** Aborts when the program or the client gives up. */
  signal: Signal;
  trace: Trace | undefined;
  /** Set from when the call joins a group until it takes its result. */
  seat?: { group: Group; index: number } | undefined;
}

/** The calls of a local queue that have not been sent alone, in order. */
export class Line {
  readonly members = new Set<Member>();
  /** Whether the latest calls have merged, so that a new call can expect company. */
  busy = false;
  /** The size limit of the next group. */
  #limit: number | undefined;
  /** How many calls must go alone before the next group, and after the next useless one. */
  #alone = 0;
  #pause = 1;

  /** Reports whether the call whose turn it is may start a group. */
  mayMerge(): boolean {
    return this.#alone-- <= 0;
  }

  /** Returns the first calls, if several can merge. */
  nextGroup({ settings, maxWeight, combine }: Merge): Member[] | undefined {
    const limit = (this.#limit = Math.min(this.#limit ?? (combine ? MAX_CHANGES : 2), combine ? MAX_CHANGES : MAX_HOLDS));
    const group: Member[] = [];
    let weight = 0;
    for (const member of this.members) {
      const { merge } = member.call;
      if (merge?.settings !== settings || (weight += merge.weight) > maxWeight || group.length === limit) break;
      if (!member.signal.aborted) group.push(member);
    }
    this.busy = group.length > 1;
    return this.busy ? group : undefined;
  }

  /** Adapts the next group to the last one, because the cluster also logs the calls that it does not serve. */
  served(served: number, size: number): void {
    this.#limit = Math.max(2 * served, served < size ? 2 : (this.#limit ?? 0));
    if (served > 1) this.#pause = 1;
    if (served === size) return;
    this.#alone = served > 0 ? this.#pause : this.#pause - 1; // otherwise the first call already has its turn
    if (served <= 1) this.#pause = Math.min(2 * this.#pause, MAX_PAUSE);
  }
}

/** A line outlasts its local queue, which is empty whenever all callers are using what they have got. */
export class Lines {
  readonly #lines = new Map<string, Line>();
  #added = 0;

  of(key: string): Line {
    return this.#lines.getOrInsertComputed(key, () => {
      if (++this.#added % SWEEP_INTERVAL === 0) this.#lines.forEach((line, key) => line.members.size === 0 && this.#lines.delete(key));
      return new Line();
    });
  }
}

/** Returns the results of a prefix of the members. */
type Send = (signal: Signal) => Promise<object[]>;

/** Frees a hold whose member has given up. A group of changes has no such function. */
type Drop = ((result: never) => void) | undefined;

/** One attempt to serve several calls. */
export class Group {
  /** Aborts when all members have given up. */
  readonly #abandoned = new Cancellation();
  readonly #ended: Promise<void>;
  #outcome: { results: object[]; error?: Error } | undefined;
  #members: number;

  private constructor(line: Line, size: number, send: Send, private readonly drop: Drop) {
    this.#members = size;
    const end = (results: object[], error?: unknown): void => {
      line.served(results.length, size);
      this.#outcome = error instanceof OutcomeUnknownError || error instanceof UnavailableError ? { results, error } : { results };
    };
    this.#ended = send(this.#abandoned).then(end, (error: unknown) => end([], error));
  }

  static start(line: Line, members: Member[], send: Send, drop: Drop): void {
    const group = new Group(line, members.length, send, drop);
    members.forEach((member, index) => (member.seat = { group, index }));
  }

  /** Whether the group has ended without any effect on a member. */
  passedOver(index: number): boolean {
    return this.#outcome !== undefined && !this.#outcome.error && index >= this.#outcome.results.length;
  }

  /** Returns a member's result, or undefined if it was not served. */
  async result(index: number, signal: Signal): Promise<object | undefined> {
    if (!this.#outcome) await abortable(this.#ended, signal);
    if (this.#outcome?.error) throw this.#outcome.error;
    return this.#outcome?.results[index];
  }

  /** Removes a member that has failed without taking its result. Returns the result of its change, or throws its error. */
  leave(index: number, what: string, error: unknown): object {
    if (--this.#members === 0) this.#abandoned.abort(error);
    const { drop } = this;
    if (drop) {
      void this.#ended.then(() => this.#outcome?.results.slice(index, index + 1).forEach((result) => drop(result as never)));
      throw error;
    }
    if (!this.#outcome) throw outcomeUnknown(what, error);
    const result = this.#outcome.results[index];
    if (result) return result;
    throw this.#outcome.error instanceof OutcomeUnknownError ? this.#outcome.error : error;
  }
}
