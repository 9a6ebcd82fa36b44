// What a program learns about failures if it has not subscribed to the client's events (rule K11).

import assert from "node:assert/strict";
import { test } from "node:test";
import { aborted, events, shortTTL, startNode, until } from "./cluster.mjs";

const { connect, revoke, startProxy } = await startNode();
const options = { timeout: 120_000 };

/** Returns the list to which process warnings are added during the test. */
function warningsOf(t) {
  const warnings = [];
  t.mock.method(process, "emitWarning", (message) => warnings.push(message));
  return warnings;
}

async function failOnce(queue) {
  await queue.put(1);
  await queue.close();
  await queue.work(function sendMail({ attempt }) {
    if (attempt === 1) throw Object.assign(new Error("no such address"), { headers: "secret" });
  });
}

test("a failed job is printed with its stack, but without the error's properties", options, async (t) => {
  const warnings = warningsOf(t);
  await failOnce(connect(t).queue("printed"));
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /^queue "printed": Error: no such address\n +at sendMail/);
  assert.doesNotMatch(warnings[0], /secret/);
});

test("a subscriber replaces the warning", options, async (t) => {
  const [warnings, failures] = [warningsOf(t), events(t, "failed")];
  await failOnce(connect(t).queue("subscribed"));
  assert.deepEqual([warnings.length, failures.length], [0, 1]);
});

test("a job that fails during the grace period is printed", options, async (t) => {
  const [warnings, queue, stop] = [warningsOf(t), connect(t).queue("stopping"), new AbortController()];
  await queue.put(1);
  await queue.work({ signal: stop.signal }, () => (stop.abort(), assert.fail("disk full")));
  assert.match(warnings.join(), /disk full/);
});

test("a loop that retries is printed once, and a request that is retried is not", options, async (t) => {
  const warnings = warningsOf(t);
  let requests = 0;
  const endpoints = await startProxy(t, { "/v1/maps:range": (answer, forward) => (++requests > 3 ? forward() : answer.writeHead(503).end("down")) });
  await connect(t, { endpoints, outageLimit: 0 }).map("outage").watch().next();
  assert.equal(warnings.length, 1);
  assert.match(warnings[0], /^map "outage": no node is available/);
});

test("a flight that fails after its callers have left is printed", options, async (t) => {
  const [warnings, stop] = [warningsOf(t), new AbortController()];
  await assert.rejects(connect(t).flight("left").do("k", { signal: stop.signal }, () => (stop.abort(), assert.fail("no rates"))), { name: "AbortError" });
  await until(() => warnings.length > 0);
  assert.match(warnings[0], /^flight "left\/k": .*no rates/);
});

test("a lost leadership and an overrun are printed", options, async (t) => {
  const warnings = warningsOf(t);
  await connect(t, { ttl: shortTTL }).election("deposed").run("me", async ({ signal }) => {
    if (warnings.length > 0) return;
    await revoke("election", "deposed");
    await aborted(signal);
    await until(() => warnings.length === 2);
  });
  assert.match(warnings.join("\n"), /^leadership of "deposed" was lost: its session was revoked\n.*its work is still running$/);
});
