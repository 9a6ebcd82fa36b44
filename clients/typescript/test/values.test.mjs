// A value arrives unchanged, apart from the conversions that the manual lists, or is refused (rule K17).
// VALUES_SEED chooses other random values.

import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { basename } from "node:path";
import { parse as parseQuery } from "node:querystring";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import pg from "pg";
import { base64Of, decode, encode, stringify } from "../dist/json.js";
import { events, startNode, unreachable, until, vectors } from "./cluster.mjs";

const { api, connect } = await startNode();
const read = (text) => decode("the value", base64Of(text), "delete it");
const roundTrip = (value) => decode("the value", encode("the value", value), "delete it");

class User {
  first = "Ada";
  last = "Lovelace";
  greet = () => this.#join();
  get fullName() { return this.#join(); }
  #join() { return `${this.first} ${this.last}`; }
}
class Model {
  #row = { id: 7 };
  toJSON() { return { ...this.#row }; }
}
class Decimal {
  digits = [1999];
  get [Symbol.toStringTag]() { return "Decimal"; }
  toJSON() { return "19.99"; }
}
class Money {
  #cents = 1999;
  currency = "EUR";
  get cents() { return this.#cents; }
}
class Price extends Money {}
const states = new WeakMap();
class Transpiled {
  constructor() { states.set(this, 1999); }
  get cents() { return states.get(this); }
}
const __classPrivateFieldGet = (receiver, state) => state.get(receiver);
class Compiled {
  currency = "EUR";
  constructor() { states.set(this, 1999); }
  cents() { return __classPrivateFieldGet(this, states, "f"); }
}
class Interval {
  toString() { return `${this.seconds ?? 0} s`; }
}
class Ping { // eslint-disable-line @typescript-eslint/no-extraneous-class -- a message without fields
}
const message = Object.assign(Object.create({ [Symbol("type")]: "Order" }), { id: "1" });
const payload = { id: "evt_1", created: 1_700_000_000, data: { amount: 19.99, items: [{ sku: "é😀", tags: [] }], coupon: null }, live: false };
const epoch = "1970-01-01T00:00:00.000Z";

/** Each value, and what arrives. */
const accepted = {
  "an API payload": [payload, payload],
  "a UUID": ["123e4567-e89b-12d3-a456-426614174000", "123e4567-e89b-12d3-a456-426614174000"],
  "enums": [{ color: 2, size: "LARGE" }, { color: 2, size: "LARGE" }],
  "an undefined property": [{ a: 1, b: undefined }, { a: 1 }],
  "a row without a prototype": [{ __proto__: null, id: 7 }, { id: 7 }],
  "a parsed query string": [parseQuery("a=1&a=2"), { a: ["1", "2"] }],
  "a row with a hidden connection": [Object.defineProperty({ id: 7, [Symbol()]: new Map() }, "db", { value: new Map() }), { id: 7 }],
  "an ORM model with toJSON": [new Model(), { id: 7 }],
  "an entity with getters and methods": [new User(), { first: "Ada", last: "Lovelace" }],
  "an empty instance with methods": [new Interval(), {}],
  "an own getter": [{ get total() { return 3; } }, { total: 3 }],
  "a decimal": [new Decimal(), "19.99"],
  "a generated message": [message, { id: "1" }],
  "an empty message": [new Ping(), {}],
  "a PostgreSQL interval": [pg.types.getTypeParser(1186)("1 day 02:00:00"), { days: 1, hours: 2 }],
  "a reactive proxy": [new Proxy({ list: new Proxy([1], {}) }, {}), { list: [1] }],
  "values from another realm, as in Jest": [runInNewContext("({ empty: {}, list: [new Date(0)] })"), { empty: {}, list: [epoch] }],
  "a Date": [new Date(0), epoch],
  "a Temporal instant": [Temporal.Instant.fromEpochNanoseconds(1n), "1970-01-01T00:00:00.000000001Z"],
  "a Temporal duration": [Temporal.Duration.from({ hours: 1 }), "PT1H"],
  "a URL": [new URL("file:///a?b"), "file:///a?b"],
  "a Buffer": [Buffer.from([1, 255]), { type: "Buffer", data: [1, 255] }],
  "an Error with toJSON": [Object.assign(new Error("a"), { toJSON: () => "a" }), "a"],
  "large floats": [[2 ** 53, 2 ** 60, -1.7e18 - 256, 1e20, 1e300], [2 ** 53, 2 ** 60, -1.7e18 - 256, 1e20, 1e300]],
  "negative zero": [-0, 0],
};

/** Each value, the advice in its error, how to follow that advice, and what then arrives. */
const refused = {
  "a bigint": [2n ** 63n - 1n, /String\(\)/, String, "9223372036854775807"],
  "a symbol": [Symbol("red"), /String\(\)/, String, "Symbol(red)"],
  "NaN": [NaN, /null or a string/, String, "NaN"],
  "Infinity": [-Infinity, /null or a string/, String, "-Infinity"],
  "an invalid Date": [new Date(NaN), /use null/, () => null, null],
  "a cut emoji": ["😀".slice(0, 1), /toWellFormed/, (text) => text.toWellFormed(), "\ufffd"],
  "a function": [() => 3, /pass its result/, (total) => total(), 3],
  "a Promise": [Promise.resolve(3), /await it/, (promise) => promise, 3],
  "a Map": [new Map([["a", 1]]), /Array\.from/, Array.from, [["a", 1]]],
  "a Set from another realm": [runInNewContext("new Set([1])"), /Array\.from/, Array.from, [1]],
  "a typed array": [Float32Array.of(0.5), /Array\.from/, Array.from, [0.5]],
  "an iterator": [[1].values(), /Array\.from/, Array.from, [1]],
  "Headers": [new Headers({ a: "1" }), /Array\.from/, Array.from, [["a", "1"]]],
  "URLSearchParams": [new URLSearchParams("a=1"), /Array\.from/, Array.from, [["a", "1"]]],
  "an ArrayBuffer": [Uint8Array.of(255).buffer, /to a string/, (buffer) => new Uint8Array(buffer).toBase64(), "/w=="],
  "a Blob": [new Blob(["a"]), /to a string/, (blob) => blob.text(), "a"],
  "a Response": [Response.json({ a: 1 }), /a plain object/, (response) => response.json(), { a: 1 }],
  "a RegExp": [/a/, /to a string/, String, "/a/"],
  "an Error with a code": [Object.assign(new Error("a"), { code: 1 }), /a plain object/, ({ message, code }) => ({ message, code }), { message: "a", code: 1 }],
  "a match": [/a/.exec("a"), /\[\.\.\.array\]/, (match) => [...match], ["a"]],
  "a private field beside a public one": [new Money(), /Money.*toJSON/, () => new (class extends Money { toJSON() { return this.cents; } })(), 1999],
  "an inherited private field": [new Price(), /a plain object/, ({ cents, currency }) => ({ cents, currency }), { cents: 1999, currency: "EUR" }],
  "a boxed string": [Object("ab"), /valueOf/, (boxed) => boxed.valueOf(), "ab"],
  "a compiled private field beside a public one": [new Compiled(), /a plain object/, (price) => ({ cents: price.cents() }), { cents: 1999 }],
  "a transpiled private field": [new Transpiled(), /a plain object/, ({ cents }) => ({ cents }), { cents: 1999 }],
};

for (const [name, [value, arrives]] of Object.entries(accepted)) {
  test(`${name} is accepted`, () => assert.deepEqual([roundTrip(value), roundTrip({ field: [value] })], [arrives, { field: [arrives] }]));
}

for (const [name, [value, advice, follow, arrives]] of Object.entries(refused)) {
  test(`${name} is refused with advice that works`, async () => {
    for (const holder of [value, [value], { field: value }]) assert.throws(() => roundTrip(holder), { name: "TypeError", message: advice });
    assert.throws(() => roundTrip([{ field: value }]), /at 'field'/);
    assert.deepEqual(roundTrip(await follow(value)), arrives);
  });
}

/** Returns a seeded function that yields an integer below its argument. */
function randomSource(t) {
  let state = BigInt(process.env.VALUES_SEED ?? 1);
  t.diagnostic(`VALUES_SEED=${state}`);
  return (n) => Number((state = BigInt.asUintN(64, state * 6364136223846793005n + 1442695040888963407n)) >> 33n) % n;
}

/** Returns a random value and what must arrive. It sets `found.problem` if the value must be refused instead. */
function randomValue(random, found, depth = 0) {
  const pick = (list) => list[random(list.length)];
  const several = (make) => Array.from({ length: random(5) }, make);
  const same = (value) => [value, value];
  const text = () => several(() => pick(['"', "\\", "\0", "\u2028", "é", "😀", " ", ":", "9007199254740993", "1e999", "__proto__"])).join("");
  const child = () => randomValue(random, found, depth + 1);
  switch (random(depth < 4 ? 9 : 6)) {
    case 0: {
      const number = new Float64Array(Uint8Array.from({ length: 8 }, () => random(256)).buffer)[0];
      found.problem ||= !Number.isFinite(number);
      return [number, number + 0];
    }
    case 1:
      return same(pick([1, -1]) * (1 + random(2 ** 30)) * 2 ** random(45));
    case 2:
      return same(pick([true, false, null, text()]));
    case 3:
      return same(text());
    case 4:
      return pick(Object.values(accepted));
    case 5:
      if (random(4) > 0) return same(random(1000) / 100);
      found.problem = true;
      return pick([...Object.values(refused), [[undefined]], [Array(1)], [{ "\ud800": 1 }], [{ error: new Error() }], [Object(1)]]);
    case 6: {
      const elements = several(child);
      return [0, 1].map((side) => elements.map((pair) => pair[side]));
    }
    default: {
      const entries = [...new Set(several(text))].map((key) => [key, child()]);
      return [0, 1].map((side) => Object.fromEntries(entries.map(([key, pair]) => [key, pair[side]])));
    }
  }
}

test("a random value arrives equal, or is refused before it is sent", (t) => {
  const random = randomSource(t);
  let refusals = 0;
  for (let i = 0; i < 5000; i++) {
    const found = { problem: false };
    const [value, arrives] = randomValue(random, found);
    if (found.problem) assert.throws(() => (refusals++, encode("the value", value)), TypeError);
    else assert.deepEqual(roundTrip(value), arrives);
  }
  assert(refusals > 100 && refusals < 2500, `${refusals} refusals`);
});

test("a random integer from another language is read exactly, or is refused", (t) => {
  const random = randomSource(t);
  for (let i = 0; i < 5000; i++) {
    const integer = BigInt(random(2 ** 31) - 2 ** 30) * BigInt(random(2 ** 31)) * BigInt(2 + random(9)) ** BigInt(random(6)) >> BigInt(random(20));
    const number = Number(integer);
    const text = [`${integer}`, `[0.5,${integer}]`, `{"\\\\": ${integer}}`][i % 3];
    if (BigInt(number) === integer && String(number) === String(integer)) assert.deepEqual(read(text), JSON.parse(text));
    else assert.throws(() => read(text), /JavaScript would round, so write it as a string/, text);
  }
  assert.throws(() => read("[-1.5E+400]"), /would round/);
});

const written = {
  "the largest safe integer": Number.MAX_SAFE_INTEGER,
  "2^53+2 as a float": 2 ** 53 + 2,
  "2^60 as a float": 2 ** 60,
  "a nanosecond timestamp as a float": 1_767_225_600_123 * 1e6,
  "1e20": 1e20,
  "1e21": 1e21,
  "the largest float": -Number.MAX_VALUE,
  "the smallest float": Number.MIN_VALUE,
  "an inexact sum": 0.1 + 0.2,
  "negative zero": -0,
  "an int64 ID as a string": String(2n ** 63n - 1n),
  "escapes": '"\\/\b\n\0\x7f<&>\u2028',
  "astral characters": "é東😀",
  "awkward keys": Object.fromEntries([["__proto__", { admin: true }], ["", 1], ["10", 2], ["9", 3], ["constructor", null]]),
  "nesting": { a: [[], {}, [{ b: [null, true] }]] },
  "a Date": new Date(1_767_225_600_123),
  "a Temporal instant": Temporal.Instant.fromEpochNanoseconds(1_767_225_600_123_456_789n),
  "a Buffer": Buffer.from([0, 255]),
  "an API payload": payload,
};

test("the shared vectors contain what this client writes", () => {
  const values = Object.entries(written).map(([name, value]) => ({ name, text: stringify(name, value, Infinity) }));
  assert.deepEqual(vectors("written-by-typescript").values, values);
});

/** Parses JSON without rounding. An integer becomes a bigint, and any other number is the nearest float. */
function parseExactly(text) {
  const exactly = (number, source) => (/^-?\d+$/.test(source) ? BigInt(source) : Number.isInteger(number) ? BigInt(number) : number);
  return JSON.parse(text, (_, value, { source }) => (typeof value === "number" ? exactly(value, source) : value));
}

for (const file of globSync("../../vectors/values/written-by-*.json", { cwd: import.meta.dirname })) {
  const name = basename(file, ".json");
  test(`the values ${name} are read and written back unchanged, or are refused and stay in their queue`, { timeout: 120_000 }, async (t) => {
    const { lease } = await api("sessions:open", { ttl: "240s" });
    const client = connect(t);
    for (const [i, { text }] of vectors(name).values.entries()) {
      const queue = client.queue(`${name}/${i}`);
      await api("channels:send", { lease, request_id: `${i + 1}`, name: queue.name, capacity: queue.capacity, codec: "json", element: base64Of(text) });
      const { value, error } = await queue.process((job) => job).catch((error) => ({ error }));
      if (!error) {
        assert.deepEqual(parseExactly(stringify("the value", value, Infinity)), parseExactly(text), text);
        continue;
      }
      assert.notEqual(name, "written-by-typescript");
      assert.match(error.message, /would round/);
      await until(async () => (await queue.size()) === 1);
    }
  });
}

test("maps, onces and flights refuse a stored value that would change", { timeout: 120_000 }, async (t) => {
  const client = connect(t);
  const id = JSON.rawJSON("9007199254740993");
  const rounds = { name: "CoorddError", message: /9007199254740993, which JavaScript would round/ };
  const map = client.map("ids");
  await map.set("id", id);
  for (const call of [() => map.get("id"), () => map.entries(), () => map.watch().next(), () => map.compareAndSet("id", 2 ** 53, 0)]) {
    await assert.rejects(call(), rounds);
  }
  for (const callback of [() => id, unreachable]) {
    await assert.rejects(client.once("ids").run(callback), rounds);
    await assert.rejects(client.flight("ids", { keep: 600_000 }).do("k", callback), rounds);
  }
  assert.throws(() => decode("the value", btoa('"\xff"'), "delete it"), /is not UTF-8/);
});

test("a worker reports a refused job, runs the others, and backs off", { timeout: 120_000 }, async (t) => {
  const [queue, failures, stop, ran] = [connect(t).queue("mixed"), events(t, "failed"), new AbortController(), []];
  await queue.sendAll([JSON.rawJSON("9007199254740993"), 1]);
  const worker = queue.work({ signal: stop.signal, maxWorkerBackoff: 200 }, ({ value }) => ran.push(value));
  await until(() => ran.length > 0 && failures.some(({ reason }) => reason.includes("jobs keep failing")));
  stop.abort();
  await worker;
  assert.deepEqual(ran, [1]);
  assert.match(failures[0].reason, /would round/);
  await until(async () => (await queue.size()) === 1);
});

test("compareAndSet matches the negative zero of another language", async (t) => {
  const map = connect(t).map("zero");
  await map.set("balance", { cents: JSON.rawJSON("-0.0") });
  assert.equal(await map.compareAndSet("balance", await map.get("balance"), 1), true);
});
