// The cases for the table in web-locks.md. Each gets two clients, a and b, and a name of its own.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { describe, test } from "node:test";
import { Worker } from "node:worker_threads";
import { Client, ClientClosedError, HoldLostError, locks, UnavailableError } from "coordd";
import { aborted, domException, shortTTL, startNode, unreachable, until } from "./cluster.mjs";

const { connect, api, run, endpoint } = await startNode();
const require = createRequire(import.meta.url);
const shared = { mode: "shared" };
const notSupported = domException("NotSupportedError");

const isFree = (client, name, mode) => client.locks.request(name, { mode, ifAvailable: true }, (lock) => lock !== null);
const lockInCluster = async (name) => (await api(`objects:describe?kind=lock&name=${name}`)).description;
const queued = (name, count) => until(async () => (await lockInCluster(name))?.waiters.length === count);

/** Starts a request whose callback runs until `finish` is called or, unless it is stubborn, until the lock is lost. */
function start(client, name, { stubborn, ...options } = {}) {
  const [granted, finished] = [Promise.withResolvers(), Promise.withResolvers()];
  const result = client.locks.request(name, options, (lock) => {
    granted.resolve(lock);
    return stubborn ? finished.promise : Promise.race([finished.promise, aborted(lock.signal)]);
  });
  result.catch(() => {}); // closing the client ends the requests that a case leaves behind
  return { granted: granted.promise, result, finish: () => (finished.resolve(), result) };
}

/** Returns a client whose only node belongs to another cluster than it asks for. */
const stranger = (t) => connect(t, { cluster: "1234", outageLimit: 0 });

const cases = {
  async "2 task queue"({ a, name }) {
    const order = [];
    const options = [{ ifAvailable: true }, {}, {}, {}, {}, {}, {}, {}];
    await Promise.all(options.map((option, i) => a.locks.request(name, option, (lock) => order.push(lock && i))));
    assert.deepEqual(order, [0, 1, 2, 3, 4, 5, 6, 7]);
  },
  async "2.1 any name"({ a }) {
    for (const name of ["a b/c?d&e=%2F+", "😀", "x".repeat(256)]) {
      assert.equal(await a.locks.request(name, async () => (await a.locks.query({ name })).held[0].name), name);
    }
    for (const name of ["", "a\n", "\ud800"]) await assert.rejects(a.locks.request(name, unreachable), TypeError);
    await assert.rejects(a.locks.request("é".repeat(129), unreachable), RangeError);
  },
  async "2.1 scope"({ a, b, name }) {
    await a.locks.acquire(name);
    assert.deepEqual([await isFree(b, name), await isFree(b, name.toUpperCase())], [false, true]);
  },
  async "2.1 reserved"({ a, name }) {
    await assert.rejects(a.locks.acquire(`-${name}`), notSupported);
    assert(await isFree(a, `${name}-`));
  },
  async "2.2 manager"({ a, name }) {
    const { lease } = await api("sessions:open", { ttl: "60s" });
    await api("locks:lock", { lease, request_id: "1", names: [name] });
    assert.equal(await isFree(a, name), false);
  },
  async "2.2 steps 1-4"({ t, a, name }) {
    await a.locks.acquire(name);
    const { line } = run(t, `import { locks } from "coordd"; console.log((await locks.query({ name: "${name}" })).held[0].clientId);`);
    assert.equal(await line(), a.id);
  },
  async "2.3 exclusive"({ a, b, name }) {
    await a.locks.acquire(name, { mode: "exclusive" });
    assert.deepEqual([await isFree(b, name), await isFree(b, name, "shared")], [false, false]);
  },
  async "2.3 shared"({ a, b, name }) {
    await a.locks.acquire(name, shared);
    assert.deepEqual([await isFree(b, name), await isFree(b, name, "shared")], [false, true]);
  },
  async "2.3 default"({ a, name }) {
    assert.equal(await a.locks.request(name, {}, (lock) => lock.mode), "exclusive");
  },
  async "2.4 fields"({ a, name }) {
    const lock = await a.locks.request(name, (lock) => (assert(!lock.signal.aborted), lock));
    assert(lock.signal.aborted && lock.token > 0n);
    assert.equal(await a.locks.request(name, shared, ({ token }) => token), 0n);
  },
  async "2.4 step 1"({ a, b, name }) {
    await a.locks.request(name, async () => {});
    await assert.rejects(b.locks.request(name, () => Promise.reject(new Error("failed"))), /failed/);
    await assert.rejects(a.locks.request(name, () => assert.fail("thrown")), /thrown/);
    await until(() => isFree(b, name));
  },
  async "2.4 step 2"({ a, name }) {
    assert.equal(await a.locks.request(name, async () => 7), 7);
    await assert.rejects(a.locks.request(name, () => Promise.reject(8)), (error) => error === 8);
    const holder = start(a, name, { stubborn: true });
    await holder.granted;
    void a.close();
    await assert.rejects(holder.result, HoldLostError);
    await assert.rejects(holder.finish(), HoldLostError);
  },
  async "2.5 queues"({ a, name }) {
    await a.locks.acquire(name);
    start(a, name);
    assert.equal(await a.locks.request(`${name}/other`, () => "granted"), "granted");
  },
  async "2.5 step 7"({ a, b, name }) {
    await a.locks.acquire(name, shared);
    start(b, name);
    assert.equal(await isFree(b, name, "shared"), false);
    await queued(name, 1);
    assert.equal(await isFree(a, name, "shared"), false);
  },
  async "2.5 step 8"({ a, name }) {
    const holds = [await a.locks.acquire(name, shared), await a.locks.acquire(name, shared)];
    for (const hold of holds) {
      assert.equal(await isFree(a, name), false);
      await hold.release();
    }
    await until(() => isFree(a, name));
  },
  async "2.5 step 9"({ a, name }) {
    await a.locks.request(name, async () => assert.equal(await isFree(a, name, "shared"), false));
    await a.locks.request(name, shared, async () => assert.equal(await isFree(a, name, "shared"), true));
  },
  async "2.6 unload"({ t, b, name }) {
    const a = connect(t, { ttl: 600_000 });
    const holder = start(a, name, { stubborn: true });
    const lock = await holder.granted;
    const closed = a.close();
    assert((await aborted(lock.signal)) instanceof HoldLostError);
    assert.equal(await isFree(b, name), false);
    await assert.rejects(holder.finish(), HoldLostError);
    await Promise.all([closed, until(() => isFree(b, name))]);
  },
  async "2.6 agent"({ t, a, name }) {
    const { child, line } = run(t, `import { Client } from "coordd";
      console.log(String((await new Client({ ttl: ${shortTTL} }).locks.acquire("${name}")).token));`);
    const token = BigInt(await line());
    child.kill("SIGKILL");
    assert((await a.locks.acquire(name)).token > token);
  },
  async "2.6 step 1"({ a, b, name }) {
    await a.locks.acquire(name);
    const requests = [start(b, name), start(b, name)];
    await queued(name, 1);
    await b.close();
    for (const { result } of requests) await assert.rejects(result, ClientClosedError);
    await queued(name, 0);
  },
  async "2.6 step 2"({ t, b, name }) {
    const a = connect(t, { ttl: 600_000 });
    const { signal } = await a.locks.acquire(name);
    const next = b.locks.request(name, () => signal.aborted);
    await a.close();
    assert.equal(await next, true);
  },
  async "3.1 navigator"({ name }) {
    assert.notEqual(globalThis.navigator?.locks, locks);
    const source = `require(${JSON.stringify(require.resolve("coordd"))}).locks
      .request("${name}", (lock) => require("node:worker_threads").parentPort.postMessage(lock.name));`;
    const worker = new Worker(source, { eval: true, env: { COORD_ENDPOINTS: endpoint } });
    assert.deepEqual(await Promise.all([once(worker, "message"), once(worker, "exit")]), [[name], [0]]);
  },
  "3.1 getter"() {
    assert.equal(require("coordd").locks, locks);
  },
  "3.1 secure"() {
    // A client connects with its first call, so these send nothing.
    assert.throws(() => new Client({ endpoints: "node.invalid:7600" }), /not on this machine/);
    assert.doesNotThrow(() => new Client({ endpoints: "node.invalid:7600", insecure: true }));
    assert.doesNotThrow(() => new Client({ endpoints: "node.invalid:7600", tls: true }));
  },
  async "3.2 overloads"({ a, name }) {
    assert.equal(await a.locks.request(name, (lock) => lock.mode), "exclusive");
    assert.equal(await a.locks.request(name, shared, (lock) => lock.mode), "shared");
  },
  async "3.2 types"({ a, name }) {
    const wrong = [[], [name], [name, {}], [name, unreachable, {}], [name, 1, unreachable], [Symbol(), unreachable]];
    for (const options of [{ mode: "read" }, { mode: null }, { signal: {} }, { signal: null }]) wrong.push([name, options, unreachable]);
    wrong.push([name, function* () {}], [undefined, unreachable], [[name], unreachable], [name, { other: 1 }, unreachable]);
    for (const args of wrong) await assert.rejects(a.locks.request(...args), TypeError);
    assert.equal(await a.locks.request({ toString: () => name }, (lock) => lock.name), name);
    assert.equal(await a.locks.request(42, { steal: 0 }, (lock) => lock.name), "42");
    await a.locks.acquire(name);
    assert.equal(await a.locks.request(name, { ifAvailable: "yes" }, (lock) => lock), null);
  },
  async "3.2 defaults"({ a, b, name }) {
    const hold = await a.locks.acquire(name);
    start(b, name);
    await queued(name, 1);
    assert.deepEqual([(await lockInCluster(name)).waiters[0].priority, hold.lost], [0, false]);
  },
  async "3.2.1 step 1"({ a, name }) {
    for (const none of [undefined, null]) assert.equal(await a.locks.request(name, none, (lock) => lock.mode), "exclusive");
  },
  async "3.2.1 steps 2-3"({ a, name }) {
    await a.close();
    await assert.rejects(a.locks.request(name, unreachable), ClientClosedError);
  },
  "3.2.1 step 4": ({ t, name }) => assert.rejects(stranger(t).locks.request(name, unreachable), UnavailableError),
  "3.2.1 step 5": ({ a }) => assert.rejects(a.locks.request("-", { signal: AbortSignal.abort() }, unreachable), notSupported),
  "3.2.1 step 6": ({ a, name }) => assert.rejects(a.locks.request(name, { steal: true, ifAvailable: true }, unreachable), notSupported),
  "3.2.1 step 7": ({ a, name }) => assert.rejects(a.locks.request(name, { steal: true, ...shared }, unreachable), notSupported),
  async "3.2.1 step 8"({ a, name }) {
    for (const option of ["steal", "ifAvailable"]) {
      await assert.rejects(a.locks.request(name, { [option]: true, signal: AbortSignal.abort() }, unreachable), notSupported);
    }
  },
  async "3.2.1 step 9"({ a, name }) {
    await assert.rejects(a.locks.request(name, { signal: AbortSignal.abort() }, unreachable), domException("AbortError"));
    await assert.rejects(a.locks.request(name, { signal: AbortSignal.abort("why") }, unreachable), (error) => error === "why");
  },
  async "3.2.1 steps 10-12"({ a, name }) {
    const result = a.locks.request(name, () => "done");
    assert(result instanceof Promise);
    assert.equal(await result, "done");
  },
  async "3.2.2 steps 1-2"({ a }) {
    await a.close();
    await assert.rejects(a.locks.query(), ClientClosedError);
  },
  "3.2.2 step 3": ({ t }) => assert.rejects(stranger(t).locks.query(), UnavailableError),
  async "3.2.2 steps 4-6"({ a, b, name }) {
    const names = [`${name}/1`, `${name}/2`];
    for (const each of [name, ...names]) await a.locks.acquire(each);
    const held = async (options) => (await b.locks.query(options)).held.map((lock) => lock.name);
    assert.deepEqual(await held({ prefix: `${name}/` }), names);
    assert.deepEqual(await held({ name }), [name]);
    assert((await held()).includes(name));
  },
  async "3.3 name"({ a, name }) {
    await a.locks.request(name, (lock) => assert.deepEqual([Reflect.set(lock, "name", "x"), lock.name], [false, name]));
  },
  async "3.3 mode"({ a, name }) {
    await a.locks.request(name, shared, (lock) => assert.deepEqual([Reflect.set(lock, "mode", "x"), lock.mode], [false, "shared"]));
  },
  async "4.1 step 1"({ a, b, name }) {
    await a.locks.acquire(name);
    start(b, name);
    await queued(name, 1);
    assert.equal((await a.locks.query({ name })).pending[0].clientId, b.id);
    assert.notEqual(a.id, b.id);
  },
  async "4.1 step 2"({ a, name }) {
    const controller = new AbortController();
    const result = a.locks.request(name, { signal: controller.signal }, unreachable);
    controller.abort();
    await assert.rejects(result, domException("AbortError"));
  },
  async "4.1 step 3.4.1.1.1"({ t, b, name }) {
    const a = connect(t, { ttl: shortTTL });
    const holders = [1, 2].map(() => start(a, name, { ...shared, stubborn: true }));
    const victims = await Promise.all(holders.map(({ granted }) => granted));
    assert.deepEqual(await b.locks.request(name, { steal: true }, () => victims.map(({ lost }) => lost)), [true, true]);
  },
  async "4.1 step 3.4.1.1.2"({ t, name }) {
    const a = connect(t, { ttl: shortTTL });
    const holder = start(a, name, { stubborn: true });
    const lock = await holder.granted;
    const thief = start(a, name, { steal: true });
    await assert.rejects(holder.result, domException("AbortError"));
    await assert.rejects(holder.result, { cause: lock.signal.reason });
    assert.equal(lock.signal.reason.revoked, true);
    await assert.rejects(holder.result, (error) => error instanceof HoldLostError && error.revoked && !(error instanceof UnavailableError));
    await assert.rejects(holder.finish());
    assert((await thief.granted).token > lock.token);
    await thief.finish();
  },
  async "4.1 step 3.4.2"({ t, b, name }) {
    const [a, c] = [connect(t, { ttl: shortTTL }), connect(t, { ttl: shortTTL })];
    const order = [];
    const hold = await a.locks.acquire(name);
    const waiter = b.locks.request(name, () => order.push("waiter"));
    await queued(name, 1);
    const first = c.locks.request(name, { steal: true }, (lock) => (order.push("first"), aborted(lock.signal)));
    await queued(name, 2);
    const second = b.locks.request(name, { steal: true }, () => order.push("second"));
    await Promise.all([queued(name, 3), aborted(hold.signal)]);
    await Promise.all([assert.rejects(hold.release()), assert.rejects(first, domException("AbortError")), second, waiter]);
    assert.deepEqual(order, ["first", "second", "waiter"]);
  },
  async "4.1 step 3.5.1.1"({ a, b, name }) {
    const holder = start(a, name);
    assert.deepEqual(await a.locks.request(name, { ifAvailable: true }, (...args) => args), [null]);
    await holder.granted;
    assert.deepEqual(await b.locks.request(name, { ifAvailable: true }, (...args) => args), [null]);
    const burst = await Promise.all(Array.from({ length: 1000 }, () => isFree(a, `${name}/burst`)));
    assert.deepEqual([burst[0], burst.lastIndexOf(true)], [true, 0]);
  },
  async "4.1 step 3.5.1.2"({ a, b, name }) {
    await a.locks.acquire(name);
    await assert.rejects(b.locks.request(name, { ifAvailable: true }, () => assert.fail("thrown")), /thrown/);
    assert.deepEqual((await lockInCluster(name)).waiters, []);
  },
  async "4.1 step 3.5.2"({ a, b, name }) {
    const order = [];
    const hold = await a.locks.acquire(name);
    const requests = ["a1", "a2"].map((label) => a.locks.request(name, () => order.push(label)));
    await queued(name, 1);
    requests.push(b.locks.request(name, () => order.push("b")));
    await queued(name, 2);
    await Promise.all([hold.release(), ...requests]);
    assert.deepEqual(order, ["a1", "b", "a2"]);
  },
  async "4.1 steps 3.6-4"({ a, name }) {
    for (const options of [{ ifAvailable: true }, {}, { steal: true }]) {
      assert.equal(await a.locks.request(name, options, (lock) => lock.name), name);
    }
  },
  async "4.2 steps 1-6"({ a, b, name }) {
    await a.locks.acquire(name, shared);
    await b.locks.request(name, shared, () => {});
    await until(async () => (await a.locks.query({ name })).held.map(({ clientId }) => clientId).join() === a.id);
  },
  async "4.2 step 7"({ a, b, name }) {
    const hold = await a.locks.acquire(name);
    const next = start(b, name);
    await queued(name, 1);
    await hold.release();
    assert((await next.granted).token > hold.token);
  },
  async "4.3 steps 1-6"({ t, a, name }) {
    const b = connect(t, { ttl: 600_000 });
    await a.locks.acquire(name);
    const controller = new AbortController();
    for (let i = 0; i < 2; i++) start(b, name, { signal: controller.signal });
    await queued(name, 1);
    controller.abort();
    assert.deepEqual((await b.locks.query({ name })).pending, []);
    await queued(name, 0);
  },
  async "4.3 step 7"({ a, b, name }) {
    await a.locks.acquire(name, shared);
    const controller = new AbortController();
    start(b, name, { signal: controller.signal });
    await queued(name, 1);
    const readers = [start(a, name, shared), start(b, name, shared)];
    await queued(name, 2);
    controller.abort();
    for (const { granted } of readers) assert.equal((await granted).mode, "shared");
  },
  async "4.3 signal steps 1-2"({ a, name }) {
    await a.locks.acquire(name);
    const controller = new AbortController();
    const result = a.locks.request(name, { signal: controller.signal }, unreachable);
    await queued(name, 1);
    controller.abort("why");
    await assert.rejects(result, (error) => error === "why");
  },
  async "4.4 steps 1-2.1"({ a, name }) {
    const [first, second, writer, last] = [shared, shared, {}, shared].map((options) => start(a, name, options));
    await Promise.all([first.granted, second.granted]);
    assert.deepEqual((await a.locks.query({ name })).pending.map(({ mode }) => mode), ["exclusive", "shared"]);
    await Promise.all([first.finish(), second.finish(), writer.granted]);
    assert.deepEqual((await a.locks.query({ name })).pending.map(({ mode }) => mode), ["shared"]);
    await Promise.all([writer.finish(), last.finish()]);
  },
  async "4.4 steps 2.2-2.13"({ a, name }) {
    const { held, pending } = await a.locks.request(name, () => a.locks.query({ name }));
    assert.deepEqual([held.length, pending.length], [1, 0]);
  },
  async "4.4 step 2.14"({ a, name }) {
    let calls = 0;
    const results = [{}, { ifAvailable: true }].map((options) => a.locks.request(name, options, () => calls++));
    assert.equal(calls, 0);
    await Promise.all(results);
    assert.equal(calls, 2);
  },
  async "4.4 step 2.14.1.1"({ t, name }) {
    const a = connect(t, { ttl: 600_000 });
    await a.locks.request(name, () => {}); // leaves a session, so that the next request is sent at once
    const controller = new AbortController();
    const result = a.locks.request(name, { signal: controller.signal }, unreachable);
    await new Promise(setImmediate);
    // The event loop is blocked until the cluster has granted the lock, so the client cannot have read the grant.
    const poll = `while (!(await fetch("http://${endpoint}/v1/objects:describe?kind=lock&name=${name}")).ok);`;
    execFileSync(process.execPath, ["--input-type=module", "--eval", poll], { timeout: 60_000 });
    controller.abort();
    await assert.rejects(result, domException("AbortError"));
    await until(() => isFree(a, name));
  },
  async "4.4 step 2.14.1.2"({ a, b, name }) {
    const controller = new AbortController();
    const result = await a.locks.request(name, { signal: controller.signal }, async (lock) => {
      controller.abort();
      return [await isFree(b, name), lock.signal.aborted];
    });
    assert.deepEqual(result, [false, false]);
  },
  async "4.4 step 2.14.2"({ a, name }) {
    const [first, second] = await Promise.all([1, 2].map(() => a.locks.request(name, (...args) => args)));
    assert.deepEqual([first.length, second.length, first[0] === second[0]], [1, 1, false]);
  },
  async "4.4 step 2.14.3"({ a, b, name }) {
    const thenable = { then: (resolve) => isFree(b, name).then(resolve) };
    assert.equal(await a.locks.request(name, () => thenable), false);
  },
  async "4.5 steps 1-3"({ a, b, name }) {
    await a.locks.acquire(name);
    for (const options of [shared, {}, shared]) start(b, name, options);
    await queued(name, 1);
    const pending = async (client) => (await client.locks.query({ name })).pending.map((lock) => [lock.name, lock.mode, lock.clientId]);
    const all = ["shared", "exclusive", "shared"].map((mode) => [name, mode, b.id]);
    assert.deepEqual([await pending(b), await pending(a)], [all, all.slice(0, 1)]);
  },
  async "4.5 steps 4-5"({ t, b, name }) {
    const a = connect(t, { name: "billing" });
    const { token } = await a.locks.acquire(name, { note: "month end" });
    const [{ who, ...rest }] = (await b.locks.query({ name })).held;
    assert.deepEqual(rest, { name, mode: "exclusive", clientId: a.id, token, note: "month end" });
    assert.deepEqual([who.name, who.metadata.pid], ["billing", String(process.pid)]);
    const { lease } = await api("sessions:open", { ttl: "60s" });
    await api("locks:lock", { lease, request_id: "1", names: [`${name}/plain`] });
    assert.equal((await b.locks.query({ name: `${name}/plain` })).held[0].clientId, lease.session_id);
  },
  async "4.5 step 6"({ a, name }) {
    assert.deepEqual(await a.locks.query({ name }), { held: [], pending: [] });
  },
  async "6.3 origins"({ t, name }) {
    const { cluster_id: cluster } = await api("status");
    assert(await isFree(connect(t, { cluster }), name));
    await assert.rejects(isFree(stranger(t), name), (error) => error instanceof UnavailableError && error.message.includes(cluster));
  },
};

test("each row of the table that is not absent has a case, and each case a row", () => {
  const manual = readFileSync(new URL("web-locks.md", import.meta.url), "utf8");
  const lines = manual.split("\n");
  const rows = lines.filter((line) => line.startsWith("|")).slice(2).map((line) => line.split("|").map((cell) => cell.trim()));
  for (const [, section, , verdict, note] of rows) {
    assert(["same", "different", "absent"].includes(verdict), `${section}: unknown verdict ${verdict}`);
    assert(verdict === "same" || note !== "", `${section}: say how or why it is ${verdict}`);
  }
  assert.deepEqual(Object.keys(cases), rows.filter(([, , , verdict]) => verdict !== "absent").map(([, section]) => section));
});

describe("Web Locks", { concurrency: 3 }, () => {
  for (const [section, check] of Object.entries(cases)) {
    const name = `case-${section.replaceAll(" ", "_")}-lock`;
    test(section, { timeout: 120_000 }, (t) => check({ t, a: connect(t), b: connect(t), name }));
  }
});
