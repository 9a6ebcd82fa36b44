// Finds the owners of shards (rules K22 and K23). The workers hold the semaphore NAME, and shard i is the election NAME/i.

import { crc32 } from "node:zlib";
import type { Calls } from "./calls.js";
import * as check from "./check.js";
import { getLeader, type Leader, leaderOrNull, leadersIn, sameLeader } from "./election.js";
import { RefusedError } from "./errors.js";
import { Loop } from "./loops.js";
import { signalOf, type WatchOptions } from "./options.js";
import type { Change } from "./protocol.js";
import { watch } from "./watch.js";

const MAX_SHARDS = 1024;

/** What an observer knows of a shard. A vacant shard keeps the term of its last owner. */
interface Shard {
  owner: Leader | null;
  term: bigint;
}

/** Looks up which worker owns a key. The workers are Go programs or `coordctl shards` processes. */
export class Shards {
  readonly #calls: Calls;
  readonly #what: string;
  readonly #prefix: string;
  /** The note of an owner that has the same count. */
  readonly #note: string;
  readonly name: string;
  readonly count: number;

  /** @internal */
  constructor(calls: Calls, name: string, count: number) {
    this.#calls = calls;
    this.name = check.name("the shard set name", name);
    this.count = check.integer("the number of shards", count, 1, MAX_SHARDS);
    check.name("the last shard's NAME/NUMBER", `${name}/${count - 1}`);
    this.#what = `shards ${JSON.stringify(name)}`;
    this.#prefix = `${name}/`;
    this.#note = `one of ${count} shards`;
  }

  /**
   * Returns the key's shard: the CRC-32 of its UTF-8 bytes, modulo `count`. The result is computed locally and is the
   * same in every language.
   */
  of(key: string): number {
    return crc32(check.text("the key", key, Infinity)) % this.count;
  }

  /**
   * Returns the current owner of a shard (0 to `count` - 1), or null if it is unassigned. Rejects with a RefusedError
   * (`MISMATCH`) if the workers use a different shard count.
   */
  async owner(shard: number, ...extra: []): Promise<Leader | null> {
    check.noMore(extra);
    check.integer("the shard", shard, 0, this.count - 1);
    const holder = await getLeader(this.#calls, `${this.#prefix}${shard}`);
    const owner = leaderOrNull(holder);
    if (!owner || holder?.note !== this.#note) await this.#checkCount();
    return owner;
  }

  /**
   * Yields the array of owners, indexed by shard, and then a new array when owners change. Unassigned shards are null. The
   * iterator reconnects after outages. It throws a RefusedError (`MISMATCH`) if the workers use a different shard count.
   */
  async *observe(options?: WatchOptions, ...extra: []): AsyncGenerator<(Leader | null)[], void, undefined> {
    const signal = signalOf(options, extra);
    const loop = new Loop(this.#calls, this.#what, signal);
    let last: Shard[] | undefined;
    for (;;) {
      let shards: Shard[] | undefined;
      // The watch begins before the list is read, so that no change falls between them.
      for await (const { changes = [], skipped } of watch(loop, "election", { prefix: this.#prefix })) {
        const known = Number(skipped) > 0 ? undefined : shards;
        shards = await loop.retry(() => (known ? this.#apply(known, changes, signal) : this.#list(signal)));
        loop.establish();
        if (last && shards.every(({ owner }, i) => sameLeader(owner, last?.[i]?.owner))) continue;
        last = shards;
        yield shards.map(({ owner }) => owner);
      }
    }
  }

  async #list(signal: AbortSignal | undefined): Promise<Shard[]> {
    await this.#checkCount(signal);
    const shards = new Array<Shard>(this.count).fill({ owner: null, term: 0n });
    let otherNote = false;
    for (const { name, holder } of await this.#calls.list("election", this.#prefix, signal)) {
      const i = this.#numberOf(name);
      if (i === undefined || !holder) continue;
      otherNote ||= holder.note !== this.#note;
      if (i < this.count) shards[i] = { owner: leaderOrNull(holder), term: BigInt(holder.token) };
    }
    if (otherNote) await this.#checkCount(signal);
    return shards;
  }

  /** Returns the shards after the changes, of which some can be older than the list. */
  async #apply(known: Shard[], changes: Change[], signal: AbortSignal | undefined): Promise<Shard[]> {
    const shards = [...known];
    let otherNote = false;
    for (const change of changes) {
      const i = this.#numberOf(change.name);
      if (i === undefined) continue;
      otherNote ||= change.type === "CHANGE_TYPE_GRANTED" && change.note !== this.#note;
      const [shard, term] = [shards[i], BigInt(change.token)];
      if (!shard || term < shard.term) continue;
      for (const owner of leadersIn({ changes: [change] })) shards[i] = { owner, term };
    }
    if (otherNote) await this.#checkCount(signal);
    return shards;
  }

  /** Returns the shard that an election stands for in a set of this name, with any count. */
  #numberOf(name: string): number | undefined {
    const digits = name.slice(this.#prefix.length);
    return name.startsWith(this.#prefix) && /^(0|[1-9]\d*)$/.test(digits) && Number(digits) < MAX_SHARDS ? Number(digits) : undefined;
  }

  async #checkCount(signal?: AbortSignal): Promise<void> {
    const limit = (await this.#calls.describe("semaphore", this.name, signal))?.limit;
    if (limit === undefined || Number(limit) === this.count) return;
    const advice = "use the existing count, or stop all workers and delete the semaphore with this name";
    throw new RefusedError(`${this.#what}: requested ${this.count} shards, but the set has ${limit}; ${advice}`, "MISMATCH");
  }
}
