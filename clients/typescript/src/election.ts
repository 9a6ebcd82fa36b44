import { type Calls, type Grant, orNull, waitOf } from "./calls.js";
import * as check from "./check.js";
import { type AcquireOptions, Hold, type Waiting } from "./hold.js";
import type { Party } from "./protocol.js";
import { type Identity, identityOf } from "./query.js";

const MAX_VALUE_BYTES = 4096;

export interface Leader extends Identity {
  value: string;
  /** The fencing token of the leadership. */
  token: bigint;
}

/** The hold of an election's leader. Its signal aborts when the leadership ends. */
export class Leadership extends Hold {
  /** @internal */
  constructor(
    grant: Grant,
    /** The fencing token: greater than that of every earlier leader. */
    readonly token: bigint,
  ) {
    super(grant, "elections:resign", "leadership");
  }

  /** Changes the value that others see. After an OutcomeUnknownError the leadership is lost. */
  async proclaim(value: string): Promise<void> {
    await this.change("elections:proclaim", "leadership", { value: check.text("value", value, MAX_VALUE_BYTES) });
  }

  /** The same as `release`. */
  resign(): Promise<void> {
    return this.release();
  }
}

/** Chooses one leader among the processes that campaign, in the order of their arrival. */
export class Election {
  readonly #calls: Calls;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, name: string) {
    this.#calls = calls;
    this.name = check.name("the name of an election", name);
  }

  /** Waits until this caller leads. Others then see `value`, such as an address, which has at most 4 KiB. */
  campaign(value: string, options?: Waiting<AcquireOptions>): Promise<Leadership>;
  campaign(value: string, options: AcquireOptions): Promise<Leadership | null>;
  async campaign(value: string, given?: AcquireOptions): Promise<Leadership | null> {
    const options = check.options(given);
    const { name } = this;
    const call = {
      what: `leadership of ${JSON.stringify(name)}`,
      path: "elections:campaign",
      body: { name, value: check.text("value", value, MAX_VALUE_BYTES) },
      queue: [name],
      ...waitOf(options),
    };
    const leadership = this.#calls.acquire(call, ({ term }: { term: string }, grant) => new Leadership(grant, BigInt(term)));
    return orNull(options.ifAvailable, leadership);
  }

  /** Returns the present leader, or null if nobody leads. */
  async leader(): Promise<Leader | null> {
    const path = `elections:leader?name=${encodeURIComponent(this.name)}`;
    const answer = await this.#calls.ask<{ value: string; term: string; leader: Party }>(path);
    return answer ? { value: answer.value, token: BigInt(answer.term), ...identityOf(answer.leader) } : null;
  }
}
