// A worker of the fleet benchmark with TypeScript clients; ../fleet/doc.go describes the protocol.
//
//   fleet.mjs DIRECTORY_OF_THE_LIBRARY

import { once } from "node:events";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import threads from "node:worker_threads";

const SAMPLE_INTERVAL = 200;
const require = createRequire(import.meta.url);

// Counts a thread's connections and handshakes. Its source also runs in each client's renewal thread.
function countDials() {
  const tls = require("node:tls");
  const counts = require("node:worker_threads").getEnvironmentData("dials");
  const { connect } = tls;
  tls.connect = (options) => connect(options).once("connect", () => Atomics.add(counts, 0, 1)).once("secureConnect", () => Atomics.add(counts, 1, 1));
}

const dials = new Int32Array(new SharedArrayBuffer(8));
threads.setEnvironmentData("dials", dials);
threads.Worker = class extends threads.Worker {
  constructor(source, options) {
    super(`"use strict"; (${countDials})(); ${source}`, options);
  }
};
countDials();

const { Client } = require(process.argv[2]);
const clients = [];
const grants = new Map();
const noCounts = () => ({ lost: 0, failures: 0, last_error: "", lag_ns: 0 });
let counters = noCounts();
let holding = 0;

function count(counter, error) {
  counters[counter]++;
  counters.last_error = String(error);
}

async function keepHolding(client, prefix, onHeld) {
  for (let attempt = 0; ; attempt++) {
    let held = false;
    await client.locks.request(`${prefix}/${attempt}`, async ({ signal }) => {
      held = true;
      holding++;
      onHeld();
      if (!signal.aborted) await once(signal, "abort");
      holding--;
      count("lost", signal.reason);
    }).catch((error) => held || count("failures", error));
    await sleep(1000 * Math.random());
  }
}

async function startClients({ name, count: total, ttl_ns: ttl }) {
  while (clients.length < total) {
    const index = clients.push(new Client({ ttl: ttl / 1e6 })) - 1;
    await new Promise((resolve) => void keepHolding(clients[index], `${name}/${index}`, resolve));
  }
}

const actions = {
  hold(request) {
    for (let i = 0; i < request.parallel; i++) void startClients(request);
  },

  async wait({ client, name }) {
    grants.delete(client);
    const token = await clients[client].locks.request(name, (lock) => lock.token).catch((error) => count("failures", error));
    grants.set(client, token ?? 0);
  },

  reset() {
    counters = { ...noCounts(), lost: counters.lost };
    dials.fill(0);
  },
};

let sampled = performance.now();
setInterval(() => {
  counters.lag_ns = Math.max(counters.lag_ns, Math.round((performance.now() - sampled - SAMPLE_INTERVAL) * 1e6));
  sampled = performance.now();
}, SAMPLE_INTERVAL);

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  void actions[request.do]?.(request);
  const status = JSON.stringify({ ...counters, holding, connections: dials[0], handshakes: dials[1] });
  const tokens = [...grants].map(([client, token]) => `"${client}":${token}`); // JSON.stringify rejects a bigint
  console.log(`{"grants":{${tokens.join()}},${status.slice(1)}`);
}
process.exit();
