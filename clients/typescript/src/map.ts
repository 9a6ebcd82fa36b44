// A map of the cluster with the codec json (rules K15 and K17).

import { isDeepStrictEqual } from "node:util";
import type { Calls } from "./calls.js";
import * as check from "./check.js";
import { base64Of, decode, encode, textOf } from "./json.js";
import { Loop } from "./loops.js";
import { durationOf, signalOf, type WatchOptions } from "./options.js";
import { type Position, watch } from "./watch.js";

const MAX_KEY_BYTES = 1024;

export interface MapSettings {
  /** Deletes the map after this many ms without a read or write. This option takes effect only when the map is created. */
  idleTimeout?: number | undefined;
}

/**
 * An event from `watch`. A `deleted` event contains the entry's last value. A `synced` event signals that the whole map
 * has been reported.
 */
export type MapEvent<V> = { type: "stored" | "deleted"; key: string; value: V } | { type: "synced" };

/** Keys and values in base64. */
type Entries = Map<string, string>;

interface Updated {
  found: boolean;
  previous: string;
}

/**
 * A map shared across processes, limited to 4,096 entries and 512 KiB. Keys can be up to 1 KiB, and values up to 64 KiB
 * of JSON. Every method is atomic. Methods that modify the map can reject with an OutcomeUnknownError.
 */
export class SharedMap<V = unknown> {
  readonly #calls: Calls;
  readonly #what: string;
  readonly #query: string;
  readonly #idleTimeout: string | undefined;
  readonly name: string;

  /** @internal */
  constructor(calls: Calls, name: string, settings?: MapSettings) {
    this.#calls = calls;
    this.name = check.name("the map name", name);
    this.#what = `map ${JSON.stringify(name)}`;
    this.#query = `name=${encodeURIComponent(name)}&codec=json`;
    this.#idleTimeout = durationOf("idleTimeout", check.options(settings, ["idleTimeout"]).idleTimeout, 1000, 3660 * check.DAY);
  }

  /** Returns the key's value, or undefined if the key is absent. */
  async get(key: string, ...extra: []): Promise<V | undefined> {
    check.noMore(extra);
    const value = await this.#load(key);
    return value === undefined ? undefined : this.#decode(key, value);
  }

  async has(key: string, ...extra: []): Promise<boolean> {
    check.noMore(extra);
    return (await this.#load(key)) !== undefined;
  }

  async set(key: string, value: V, ...extra: []): Promise<void> {
    check.noMore(extra);
    await this.#update("STORE", { key: encodeKey(key), value: encode("the value", value) });
  }

  /** Returns the key's existing value. If the key is absent, stores and returns `value`. */
  async getOrInsert(key: string, value: V, ...extra: []): Promise<V> {
    check.noMore(extra);
    const encoded = encode("the value", value);
    const { found, previous } = await this.#update("LOAD_OR_STORE", { key: encodeKey(key), value: encoded });
    return this.#decode(key, found ? previous : encoded);
  }

  /** Deletes the key. Resolves to true if it existed. */
  async delete(key: string, ...extra: []): Promise<boolean> {
    check.noMore(extra);
    return (await this.#update("DELETE", { key: encodeKey(key) })).found;
  }

  /**
   * Stores `value` if the current value equals `expected`. The values are compared as JSON. Resolves to true on
   * success. Pass `undefined` as `expected` to require that the key is absent.
   */
  async compareAndSet(key: string, expected: V | undefined, value: V, ...extra: []): Promise<boolean> {
    check.noMore(extra);
    const fields = { key: encodeKey(key), value: encode("the value", value) };
    if (expected === undefined) return !(await this.#update("LOAD_OR_STORE", fields)).found;
    return this.#updateIfEqual(key, expected, "COMPARE_AND_SWAP", fields);
  }

  /** Deletes the key if its value equals `expected`. The values are compared as JSON. Resolves to true on success. */
  async compareAndDelete(key: string, expected: V, ...extra: []): Promise<boolean> {
    check.noMore(extra);
    return this.#updateIfEqual(key, expected, "COMPARE_AND_DELETE", { key: encodeKey(key) });
  }

  async clear(...extra: []): Promise<void> {
    check.noMore(extra);
    await this.#update("CLEAR", {});
  }

  /** Returns a consistent snapshot of all entries, sorted by key. */
  async entries(...extra: []): Promise<Map<string, V>> {
    check.noMore(extra);
    const { entries } = await this.#range();
    return new Map([...entries].map(([key, value]) => this.#entry(key, value)));
  }

  /**
   * Yields a `stored` event for each existing entry, then `synced`, then an event for each change. The watch reconnects
   * after outages. If it misses changes, it yields an event for each entry that changed in the meantime, followed by
   * another `synced`.
   */
  async *watch(options?: WatchOptions, ...extra: []): AsyncGenerator<MapEvent<V>, void, undefined> {
    const signal = signalOf(options, extra);
    const loop = new Loop(this.#calls, this.#what, signal);
    let known: Entries = new Map();
    for (;;) {
      const { entries, position } = await loop.retry(() => this.#range(signal));
      loop.establish();
      for (const [key, value] of known) if (!entries.has(key)) yield this.#event("deleted", key, value);
      for (const [key, value] of entries) if (known.get(key) !== value) yield this.#event("stored", key, value);
      yield { type: "synced" };
      known = entries;
      yield* this.#changes(loop, known, position);
    }
  }

  /** Yields the changes, and applies them to `known`, until the map must be read again. */
  async *#changes(loop: Loop, known: Entries, after: Position): AsyncGenerator<MapEvent<V>> {
    for await (const { changes = [], skipped } of watch(loop, "map", { name: this.name }, after)) {
      if (Number(skipped) > 0) return;
      for (const { type, key, data } of changes) {
        if (type === "CHANGE_TYPE_REMOVED") return;
        if (type === "CHANGE_TYPE_STORED") {
          known.set(key, data);
          yield this.#event("stored", key, data);
        } else if (type === "CHANGE_TYPE_DELETED") {
          known.delete(key);
          yield this.#event("deleted", key, data);
        }
      }
    }
  }

  #event(type: "stored" | "deleted", ...entry: [string, string]): MapEvent<V> {
    const [key, value] = this.#entry(...entry);
    return { type, key, value };
  }

  #entry(encodedKey: string, value: string): [string, V] {
    const key = textOf(`${this.#what}: a key`, encodedKey, "delete it");
    return [key, this.#decode(key, value)];
  }

  #decode(key: string, value: string): V {
    return decode(`${this.#what}: the value of ${JSON.stringify(key)}`, value, "replace or delete it") as V;
  }

  async #load(key: string): Promise<string | undefined> {
    const answer = await this.#calls.ask<{ found: boolean; value: string }>(`maps:load?${this.#query}&key=${encodeURIComponent(encodeKey(key))}`);
    return answer?.found ? answer.value : undefined;
  }

  async #range(signal?: AbortSignal): Promise<{ entries: Entries; position: Position }> {
    const path = `maps:range?${this.#query}`;
    const answer = await this.#calls.ask<{ entries: { key: string; value: string }[]; revision: string }>(path, undefined, signal);
    const entries = new Map(answer?.entries.map(({ key, value }) => [key, value]));
    return { entries, position: { cluster: this.#calls.transport.cluster, revision: answer?.revision ?? "0" } };
  }

  /** The cluster compares bytes, and another language may have encoded an equal value differently. */
  async #updateIfEqual(key: string, expected: V, verb: string, fields: object): Promise<boolean> {
    const wanted = this.#decode(key, encode("the expected value", expected));
    for (;;) {
      const old = await this.#load(key);
      // Another language can store -0, which `wanted` has lost.
      if (old === undefined || !isDeepStrictEqual(JSON.parse(JSON.stringify(this.#decode(key, old))), wanted)) return false;
      if ((await this.#update(verb, { ...fields, old })).found) return true;
    }
  }

  #update(verb: string, fields: object): Promise<Updated> {
    const op = { name: this.name, verb: `MAP_VERB_${verb}`, codec: "json", idle_timeout: this.#idleTimeout, ...fields };
    return this.#calls.change({ what: `change ${this.#what}`, path: "maps:update", body: { op } });
  }
}

function encodeKey(key: string): string {
  return base64Of(check.text("the key", key, MAX_KEY_BYTES));
}
