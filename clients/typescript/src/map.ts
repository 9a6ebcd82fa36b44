// A map of the cluster with the codec json (rules K15 and K17).

import { isDeepStrictEqual } from "node:util";
import type { Calls } from "./calls.js";
import * as check from "./check.js";
import { base64Of, decode, encode, textOf } from "./json.js";
import { persist } from "./loops.js";
import { durationOf, type WatchOptions } from "./options.js";
import { type Position, watch } from "./watch.js";

const MAX_KEY_BYTES = 1024;

export interface MapSettings {
  /** The cluster deletes the map when nobody has read or changed it for so many ms. That of its first change counts. */
  idleTimeout?: number | undefined;
}

/** `deleted` has the last value. After `synced`, the events so far add up to the whole map. */
export type MapEvent<V> = { type: "stored" | "deleted"; key: string; value: V } | { type: "synced" };

/** Keys and values in base64. */
type Entries = Map<string, string>;

interface Updated {
  found: boolean;
  previous: string;
}

/**
 * A map that all processes share, with up to 4,096 entries and 512 KiB. Keys have up to 1 KiB, and values are JSON of
 * up to 64 KiB. Each method is atomic. One that changes the map can reject with an OutcomeUnknownError.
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
    this.name = check.name("the name of a map", name);
    this.#what = `map ${JSON.stringify(name)}`;
    this.#query = `name=${encodeURIComponent(name)}&codec=json`;
    this.#idleTimeout = durationOf("idleTimeout", check.options(settings).idleTimeout, 1000, 3660 * check.DAY);
  }

  /** Returns the value, or undefined if the map does not have the key. */
  async get(key: string): Promise<V | undefined> {
    const value = await this.#load(key);
    return value === undefined ? undefined : this.#decode(key, value);
  }

  async has(key: string): Promise<boolean> {
    return (await this.#load(key)) !== undefined;
  }

  async set(key: string, value: V): Promise<void> {
    await this.#update("STORE", { key: encodeKey(key), value: encode("the value", value) });
  }

  /** Stores the value unless the map has the key, and returns the value that the key has then. */
  async getOrInsert(key: string, value: V): Promise<V> {
    const encoded = encode("the value", value);
    const { found, previous } = await this.#update("LOAD_OR_STORE", { key: encodeKey(key), value: encoded });
    return this.#decode(key, found ? previous : encoded);
  }

  /** Reports whether the map had the key. */
  async delete(key: string): Promise<boolean> {
    return (await this.#update("DELETE", { key: encodeKey(key) })).found;
  }

  /** Stores the value if the present one equals `expected` as JSON, and reports whether it did. `undefined` expects no entry. */
  async compareAndSet(key: string, expected: V | undefined, value: V): Promise<boolean> {
    const fields = { key: encodeKey(key), value: encode("the value", value) };
    if (expected === undefined) return !(await this.#update("LOAD_OR_STORE", fields)).found;
    return this.#updateIfEqual(key, expected, "COMPARE_AND_SWAP", fields);
  }

  /** Deletes the entry if its value equals `expected` as JSON, and reports whether it did. */
  async compareAndDelete(key: string, expected: V): Promise<boolean> {
    return this.#updateIfEqual(key, expected, "COMPARE_AND_DELETE", { key: encodeKey(key) });
  }

  async clear(): Promise<void> {
    await this.#update("CLEAR", {});
  }

  /** Returns a copy of all entries at one moment, in the order of their keys. */
  async entries(): Promise<Map<string, V>> {
    const { entries } = await this.#range();
    return new Map([...entries].map(([key, value]) => [textOf(key), this.#decode(textOf(key), value)]));
  }

  /**
   * Yields each entry as `stored`, then `synced`, and then each change, through any outage. If the cluster has forgotten
   * changes that the loop has not seen, it yields the difference to the present entries, and `synced` again.
   */
  async *watch(options?: WatchOptions): AsyncGenerator<MapEvent<V>, void, undefined> {
    const signal = check.signal(check.options(options).signal);
    let known: Entries = new Map();
    for (;;) {
      const { entries, position } = await persist(this.#calls, this.#what, signal, () => this.#range(signal));
      for (const [key, value] of known) if (!entries.has(key)) yield this.#event("deleted", key, value);
      for (const [key, value] of entries) if (known.get(key) !== value) yield this.#event("stored", key, value);
      yield { type: "synced" };
      known = entries;
      yield* this.#changes(known, position, signal);
    }
  }

  /** Yields the changes, and applies them to `known`, until the map must be read again. */
  async *#changes(known: Entries, after: Position, signal: AbortSignal | undefined): AsyncGenerator<MapEvent<V>> {
    for await (const { changes = [], skipped } of watch(this.#calls, "map", { name: this.name }, signal, after)) {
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

  #event(type: "stored" | "deleted", key: string, value: string): MapEvent<V> {
    return { type, key: textOf(key), value: this.#decode(textOf(key), value) };
  }

  #decode(key: string, value: string): V {
    return decode(value, `${this.#what}: the value of ${JSON.stringify(key)} is not JSON; replace or delete it`) as V;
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
      if (old === undefined || !isDeepStrictEqual(this.#decode(key, old), wanted)) return false;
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
