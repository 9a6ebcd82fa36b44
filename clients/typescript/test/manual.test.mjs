// process.test.mjs runs the first program of the manual, and fence.test.mjs the sample that needs a database.

import assert from "node:assert/strict";
import { test } from "node:test";
import { startNode } from "./cluster.mjs";
import { runSample, samples } from "./manual.mjs";

const { connect, endpoint } = await startNode();
process.env.COORD_ENDPOINTS = endpoint;

/** The functions of the reader that each sample must call. The last one stops the sample's loop. */
const expected = {
  "A lock in five lines": ["transfer"],
  "When a hold is lost": ["computeForAMinute", "publish"],
  "Semaphores, limiters and onces": ["train", "loadRates"],
  "Elections": ["schedule", "show"],
  "Flights": ["loadRates"],
  "Shards": ["show", "show"],
  "Queues": ["send"],
  "Maps": ["show"],
  "Shutting down": [],
  "Logs and traces": [],
};

for (const sample of samples.filter(({ title }) => title !== "Fencing")) {
  test(`the sample of "${sample.title}" runs`, { timeout: 60_000 }, async (t) => {
    const [client, stop, called, wanted] = [connect(t), new AbortController(), [], expected[sample.title]];
    const names = { client, locks: client.locks, stop: stop.signal, source: "data:,1", process: { once: (_, handler) => handler() } };
    names.console = { warn() {} };
    for (const name of wanted) names[name] = () => called.push(name) === wanted.length && stop.abort("stop");
    await runSample(sample, names).catch((error) => assert.equal(error, "stop"));
    assert.deepEqual(called, wanted);
  });
}
