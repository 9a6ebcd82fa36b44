// Wrong arguments and settings are refused before anything is sent, so these tests need no node.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { Client } from "coordd";

const directory = mkdtempSync(join(tmpdir(), "coordd-test-"));
after(() => rmSync(directory, { recursive: true }));

function file(name, content) {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

test("wrong settings throw, and name the setting", () => {
  const wrong = [
    [{ ttl: NaN }, /ttl \(ms\) must be from 500 to 86400000, not NaN/],
    [{ ttl: 10 }, /ttl \(ms\) must be from 500/],
    [{ ttl: "10s" }, /ttl \(ms\) must be a number/],
    [{ outageLimit: -1 }, /outageLimit/],
    [{ endpoints: [] }, /at least one host:port/],
    [{ endpoints: [undefined] }, /an endpoint must be a string/],
    [{ endpoints: "http://localhost:7600" }, /must be host:port/],
    [{ endpoints: "localhost:70000" }, /must be host:port/],
    [{ endpoints: "127.0.0.1.invalid:7600" }, /not on this machine/],
    [{ endpoints: "node.invalid:7600", insecure: true, tokenFile: file("token", "secret\n") }, /cannot send a token to .* without TLS/],
    [{ tokenFile: file("two-lines", "secret\nmore\n") }, /two-lines: the token must be one line/],
    [{ tokenFile: join(directory, "missing") }, /missing.*ENOENT/],
    [{ caFile: file("ca", "text") }, /no PEM certificate/],
    [{ certFile: file("cert", "text") }, /set both certFile/],
    [{ cluster: "a\nb" }, /is not a valid cluster ID/],
    [{ endpoint: "localhost:1" }, /no option 'endpoint'; pass only endpoints, ttl/],
    [{ token: "secret" }, (error) => /no option 'token'/.test(error.message) && !error.message.includes("secret")],
    [{ tls: { ca: "text" } }, /tls must be true or false/],
    [{ detectDeadlocks: "true" }, /detectDeadlocks must be true or false/],
    [{ insecure: 1 }, /insecure must be true or false/],
  ];
  for (const [options, message] of wrong) assert.throws(() => new Client({ endpoints: "localhost:7600", ...options }), message);
  assert.throws(() => new Client("localhost:7600"), /the options must be an object/);
  assert.doesNotThrow(() => new Client({ endpoints: "localhost:1, [::1]:2,127.0.0.2:3", tokenFile: join(directory, "token") }));
  const littleEndian = () => Buffer.from("\ufeffsecret\r\n", "utf16le");
  for (const saved of ["\ufeffsecret\r\n", littleEndian(), littleEndian().swap16()]) {
    assert.doesNotThrow(() => new Client({ endpoints: "localhost:1,", tokenFile: file("saved", saved) }));
  }
});

test("wrong arguments throw or reject, and name the argument", async () => {
  const client = new Client({ endpoints: "localhost:7600" });
  await client.close(); // a call that passed the checks would fail with another error
  assert.throws(() => client.semaphore("s"), /limit must be a number, not undefined/);
  assert.throws(() => client.semaphore("s", 1.5), /limit must be an integer/);
  assert.throws(() => client.election("\udc00"), /lone surrogate/);
  assert.throws(() => client.queue("q", { capacity: 0 }), /capacity must be from 1 to 1048576/);
  assert.throws(() => client.limiter("l", { rate: NaN, burst: 1 }), /rate must be from 0/);
  assert.throws(() => client.limiter("l"), /rate must be a number/);

  const queue = client.queue("q");
  const wrong = [
    [() => client.locks.acquire("a", { timeout: NaN }), /timeout \(ms\) must be from 0/],
    [() => client.locks.acquire("a", { timeout: 2 ** 31 }), /timeout \(ms\) must be from 0/],
    [() => client.locks.query({ prefix: 1 }), /prefix must be a string/],
    [() => client.semaphore("s", 1).request({}), /the callback must be a function/],
    [() => client.semaphore("s", 1).acquire({ group: "g".repeat(257) }), /group is 257 bytes/],
    [() => client.election("e").campaign(), /value must be a string/],
    [() => client.limiter("l", { rate: 1, burst: 1 }).acquire({ tokens: 0 }), /tokens must be from 1/],
    [() => client.locks.acquire("a", { minHold: "1s" }), /minHold \(ms\) must be a number/],
    [() => client.locks.acquire("a", () => {}), /a callback here would never run/],
    [() => client.locks.acquire("a", {}, () => {}), /a callback here would never run/],
    [() => client.locks.acquireAll(["a"], {}, () => {}), /a callback here would never run/],
    [() => client.semaphore("s", 1).acquire({}, () => {}), /a callback here would never run/],
    [() => client.election("e").campaign("me", {}, () => {}), /a callback here would never run/],
    [() => queue.get({}, () => {}), /a callback here would never run/],
    [() => queue.work(function* () {}), /is a generator function/],
    [() => client.once("o").run(async function* () {}), /is a generator function/],
    [() => queue.put([Promise.resolve(1)]), /type Promise; await it/],
    [() => queue.put({ rows: (function* () {})() }), /type Generator/],
    [() => client.locks.acquireAll("ab"), /must be an array/],
    [() => client.locks.acquireAll([]), /number of names must be from 1 to 1024/],
    [() => client.locks.acquireAll(["a", undefined]), /must be a string/],
    [() => client.locks.acquireAll(["a", "b"], { steal: true }), /only one lock/],
    [() => client.semaphore("s", 2).acquire({ permits: 3 }), /permits must be from 1 to 2/],
    [() => client.election("e").run("me", { lockDelay: -1 }, () => {}), /lockDelay \(ms\)/],
    [() => client.once("o").run(), /the callback must be a function/],
    [() => client.map("m").get(1), /the key must be a string/],
    [() => client.map("m").set("k"), /must be a JSON value/],
    [() => client.shutdown({ grace: NaN }), /grace \(ms\)/],
    [() => queue.work({ concurrency: 0 }, () => {}), /concurrency must be from 1/],
    [() => queue.put(undefined), /must be a JSON value, not undefined/],
    [() => queue.put([1, undefined]), /contains undefined/],
    [() => queue.put({ price: NaN }), /contains NaN/],
    [() => queue.put({ token: 1n }), /contains a bigint/],
    [() => queue.put(new Map([[1, 2]])), /type Map/],
    [() => queue.put({ text: "\ud800" }), /lone surrogate/],
    [() => queue.put("x".repeat(65_535)), /is 65537 bytes/],
    [() => queue.put(1, { delay: -1 }), /delay \(ms\)/],
    [() => queue.setRetryPolicy({ backoff: Infinity }), /backoff \(ms\)/],
    [() => queue.setRetryPolicy(undefined), /pass \{\} to remove the policy/],
    [() => queue.put("mail", { to: "ada" }), /no option 'to'/],
    [() => client.close({ grace: 1000 }), /use shutdown/],
  ];
  for (const [call, message] of wrong) await assert.rejects(call(), message);
});

const closed = new Client({ endpoints: "localhost:7600" });
await closed.close();
const [queue, map, election] = [closed.queue("q"), closed.map("m"), closed.election("e")];
const [semaphore, limiter] = [closed.semaphore("s", 1), closed.limiter("l", { rate: 1, burst: 1 })];
const { signal } = new AbortController();
const wait = { signal, timeout: 1 };
const lock = { ...wait, ifAvailable: false, mode: "shared", steal: false, note: "", minHold: 1, lockDelay: 1 };
const permit = { ...wait, ifAvailable: false, group: "g", permits: 1 };

/** The calls that take a callback, each with all of its options. */
const withCallback = {
  "locks.request": [(...rest) => closed.locks.request("a", ...rest), lock],
  "locks.requestAll": [(...rest) => closed.locks.requestAll(["a"], ...rest), lock],
  "Semaphore.request": [(...rest) => semaphore.request(...rest), permit],
  "Election.run": [(...rest) => election.run("me", ...rest), { signal, lockDelay: 1, grace: 1 }],
  "Once.run": [(...rest) => closed.once("o").run(...rest), wait],
  "Flight.do": [(...rest) => closed.flight("f").do("k", ...rest), wait],
  "Queue.process": [(...rest) => queue.process(...rest), wait],
  "Queue.work": [(...rest) => queue.work(...rest), { signal, concurrency: 1, grace: 1, maxWorkerBackoff: 1, prefetch: true }],
};

const withOptions = {
  ...Object.fromEntries(Object.entries(withCallback).map(([name, [call, all]]) => [name, [(options, ...extra) => call(options, () => {}, ...extra), all]])),
  "locks.acquire": [(...rest) => closed.locks.acquire("a", ...rest), lock],
  "locks.acquireAll": [(...rest) => closed.locks.acquireAll(["a"], ...rest), lock],
  "locks.query": [(...rest) => closed.locks.query(...rest), { name: "a", prefix: "a" }],
  "Semaphore.acquire": [(...rest) => semaphore.acquire(...rest), permit],
  "Election.campaign": [(...rest) => election.campaign("me", ...rest), { ...wait, ifAvailable: true, lockDelay: 1 }],
  "Election.observe": [(...rest) => election.observe(...rest).next(), { signal }],
  "Shards.observe": [(...rest) => closed.shards("s", 1).observe(...rest).next(), { signal }],
  "Limiter.acquire": [(...rest) => limiter.acquire(...rest), { ...wait, tokens: 1 }],
  "Limiter.tryAcquire": [(...rest) => limiter.tryAcquire(...rest), { tokens: 1 }],
  "Queue.put": [(...rest) => queue.put(1, ...rest), { ...wait, delay: 1 }],
  "Queue.sendAll": [(...rest) => queue.sendAll([1], ...rest), { ...wait, delay: 1 }],
  "Queue.get": [(...rest) => queue.get(...rest), { ...wait, ifAvailable: true }],
  "Queue.deliveries": [(...rest) => queue.deliveries(...rest).next(), { signal }],
  "Queue.setRetryPolicy": [(...rest) => queue.setRetryPolicy(...rest), { maxAttempts: 1, backoff: 1, maxBackoff: 1, deadLetter: "d" }],
  "SharedMap.watch": [(...rest) => map.watch(...rest).next(), { signal }],
  "Client.ping": [(...rest) => closed.ping(...rest), wait],
  "Client.shutdown": [(...rest) => new Client({ endpoints: "localhost:7600" }).shutdown(...rest), { grace: 1 }],
  "Client.semaphore": [(...rest) => closed.semaphore("s", 1, ...rest), { idleTimeout: 1000 }],
  "Client.queue": [(...rest) => closed.queue("q", ...rest), { capacity: 1 }],
  "Client.limiter": [(...rest) => closed.limiter("l", ...rest), { rate: 1, burst: 1 }],
  "Client.once": [(...rest) => closed.once("o", ...rest), { keep: 1 }],
  "Client.flight": [(...rest) => closed.flight("f", ...rest), { keep: 1 }],
  "Client.map": [(...rest) => closed.map("m", ...rest), { idleTimeout: 1000 }],
};

const refuses = (call, message) => assert.rejects(Promise.try(call), { name: "TypeError", message });
const accepts = (call) => Promise.try(call).catch((error) => assert.equal(error.name, "ClientClosedError", error.message));

for (const [name, [call, all]] of Object.entries(withOptions)) {
  test(`${name} accepts its options in any ordinary form, and refuses all others`, async () => {
    const instance = Object.assign(new (class Config { describe() {} })(), all);
    const forms = [Object.freeze({ ...all }), { ...all, unset: undefined }, { ...all, [Symbol()]: 1 }, { __proto__: null, ...all }, Object.create(all)];
    for (const options of [...forms, instance, new Proxy(all, {})]) await accepts(() => call(options));
    if (all.signal) await accepts(() => call(new AbortController()));
    for (const key of ["timeoutMs", "timeout", "ifAvailable", "signal"].filter((key) => !(key in all))) {
      await refuses(() => call({ ...all, [key]: 1 }), new RegExp(`no option '${key}'; pass only`));
    }
    for (const misplaced of [signal, 5000, [all], new Date(), new Map(), Promise.resolve(all)]) await refuses(() => call(misplaced), /must be an object/);
    await refuses(() => call(all, { timeout: 1 }), /would ignore the argument/);
  });
}

for (const [name, [call]] of Object.entries(withCallback)) {
  test(`${name} refuses a callback that would not be done when it returns`, async () => {
    await refuses(() => call((hold, done) => done(hold)), /return a promise instead of calling done/);
    await refuses(() => call(async function* () {}), /is a generator function/);
    await refuses(() => call(() => {}, {}), /pass it last/);
    await accepts(() => call((hold, retries = 3) => [hold, retries]));
    await accepts(() => call(promisify((hold, done) => done(null, hold))));
  });
}

test("calls without options refuse them", async () => {
  const calls = [
    [map, "get", "k"], [map, "has", "k"], [map, "set", "k", 1], [map, "getOrInsert", "k", 1], [map, "delete", "k"], [map, "clear"], [map, "entries"],
    [map, "compareAndSet", "k", 1, 2], [map, "compareAndDelete", "k", 1], [queue, "size"], [election, "leader"], [closed.shards("s", 1), "owner", 0],
    [closed, "election", "e"], [closed, "shards", "s", 1],
  ];
  for (const [object, method, ...args] of calls) {
    await refuses(() => object[method](...args, { ttl: 1000 }), /would ignore the argument \{ ttl: 1000 \}/);
    await accepts(() => object[method](...args, undefined));
  }
  await closed.close("SIGTERM", 15); // as an event listener
});

test("a lock name is a string, an integer, or an object that prints as one", async () => {
  for (const name of [undefined, null, true, NaN, 2 ** 53, {}, Object.create(null), new Set(["a"]), Promise.resolve("a"), () => "a"]) {
    await refuses(() => closed.locks.acquire(name), /the lock name must be a string/);
  }
  for (const name of [["a"], ["a", "b"]]) await refuses(() => closed.locks.request(name, () => {}), /use requestAll/);
  for (const name of [42, 42n, new URL("file:///a"), { toString: () => "a" }]) await accepts(() => closed.locks.acquire(name));
});
