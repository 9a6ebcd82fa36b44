// What a client knows about one endpoint: its addresses and its last fault (rule K2).

import { lookup } from "node:dns";
import { isIP } from "node:net";
import { promisify } from "node:util";
import { monotonic } from "./clock.js";
import type { Endpoint } from "./settings.js";
import { ignore } from "./waiting.js";

/** How long the addresses of a name are used before it is looked up again, unless a request fails. */
const ADDRESS_LIFETIME = 30_000;

export interface Fault {
  reason: string;
  /** The cluster for which the node answered, if it answered. */
  cluster?: "own" | "other";
  /** Whether the attempt timed out, in which case the node might only be slow. */
  timedOut?: boolean;
  /** Whether the node has yet to fetch the key that signed the token. */
  keyPending?: boolean;
}

export class Node {
  /** The IP addresses, beginning with the one to use. A change replaces the array. */
  addresses: readonly string[];
  /** Set if the last request has failed. */
  fault: Fault | undefined;
  /** When a request failed last, on the monotonic clock. */
  failedAt = -Infinity;
  /** When a survey ended without a usable status from it (rule K28). */
  missedAt = -Infinity;
  /** The start of the first request that was cancelled since its last response. */
  silentSince = Infinity;
  #lookedUpAt: number;
  #lookup: Promise<void> | undefined;

  constructor(readonly endpoint: Endpoint) {
    const literal = isIP(endpoint.host) !== 0;
    this.addresses = literal ? [endpoint.host] : [];
    this.#lookedUpAt = literal ? Infinity : -Infinity;
  }

  /** Begins a lookup if one is due. Nobody waits for it, because it queues behind the program's work in libuv's thread pool. */
  refresh(): void {
    if (this.failedAt > this.#lookedUpAt || monotonic() - this.#lookedUpAt > ADDRESS_LIFETIME) this.resolve().catch(ignore);
  }

  /** Looks the name up. Known addresses keep their order, and stay if the lookup fails. */
  resolve(): Promise<void> {
    this.#lookedUpAt = monotonic();
    return (this.#lookup ??= this.#updateAddresses().finally(() => (this.#lookup = undefined)));
  }

  async #updateAddresses(): Promise<void> {
    const found = (await promisify(lookup)(this.endpoint.host, { all: true })).map(({ address }) => address);
    this.addresses = [...new Set([...this.addresses.filter((address) => found.includes(address)), ...found])];
  }

  /** Moves an address that has failed to the end, unless another request has done so. */
  avoid(address: string | undefined): void {
    if (address !== undefined && address === this.addresses[0]) this.addresses = [...this.addresses.slice(1), address];
  }
}
