// Runs the workloads of the benchmark's "speed" part from Node. Package workload describes them and the protocol.
//
//   speed.mjs coordd|jetstream ADDRESSES DIRECTORY_OF_THE_LIBRARY

import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const [kind, addresses, directory] = process.argv.slice(2);
const require = createRequire(import.meta.url);

// These have the same values as in the Go driver.
const ttl = 600_000;
const capacity = 1 << 20;
const mapKeys = 8;
const idlePause = 15;
const [stream, consumerName] = ["jobs", "workers"];
const [publishWindow, publishWindowBytes] = [4000, 4 << 20];
const timeout = 120_000;

const now = () => performance.now() * 1e6;

/** One request, with the state of its workload. */
class Turn {
  #began;
  #runs;
  #latencies = [];

  constructor(request) {
    Object.assign(this, request);
    const element = (index) => Buffer.from(String(index).padStart(8, "0").padEnd(this.size - 2, "x")).toString(); // a flat string
    const sends = ["put", "bulk", "latency"].includes(this.workload);
    this.value = element(0);
    this.elements = Array.from({ length: sends ? this.count : 0 }, (_, i) => element(i));
    this.#runs = new Uint32Array(this.count);
    this.#began = now();
  }

  /** Records that an element arrived, and uses the request's CPU time. */
  job = (element) => {
    if (element.length === this.size - 2) this.#runs[Number(element.slice(0, 8))]++;
    if (this.job_ns) for (const end = now() + this.job_ns; now() < end; );
  };

  expect = (value) => {
    if (value !== this.value) throw new Error("the value differs from the one that was stored");
  };

  /** Restarts the clock, and calls `operation(caller, index)` for each index. */
  repeat(operation) {
    let next = 0;
    const loop = async (_, caller) => {
      while (next < this.count) await operation(caller, next++);
    };
    this.#began = now();
    return Promise.all(Array.from({ length: this.callers }, loop));
  }

  async latency({ put, work, close }) {
    let start;
    const worker = work((element) => {
      start.resolve(now());
      this.job(element);
    });
    for (const element of this.elements) {
      await sleep(idlePause);
      start = Promise.withResolvers();
      const sent = now();
      await put(element);
      this.#latencies.push(Math.round((await start.promise) - sent));
    }
    await close?.();
    await worker;
  }

  /** Stops the clock, checks the jobs, and returns the result. */
  finish() {
    const elapsed_ns = Math.round(now() - this.#began);
    const wrong = ["work", "latency"].includes(this.workload) ? this.#runs.findIndex((n) => n !== 1) : -1;
    if (wrong >= 0) throw new Error(`job ${wrong} of ${this.count} ran ${this.#runs[wrong]} times`);
    return { elapsed_ns, latencies_ns: this.#latencies };
  }
}

function queueWorkloads(turn, queue) {
  return {
    put: () => turn.repeat((_, i) => queue.put(turn.elements[i])),
    bulk: () => queue.putAll(turn.elements),
    work: () => queue.work(turn.job),
    latency: () => turn.latency(queue),
  };
}

/** Each caller writes a key, and waits for the next change that no other caller has seen. */
async function watch(turn, map, put) {
  const changes = map.watch();
  while ((await changes.next()).value.type !== "synced");
  await turn.repeat((caller) => Promise.all([put(caller), changes.next()]));
  await changes.return();
}

// Each kind connects twice, and returns a function that returns a turn's workloads. Workers use the second connection.
const kinds = {
  coordd() {
    const [client, workers] = [0, 1].map(() => new (require(directory).Client)({ endpoints: addresses.split(","), ttl }));
    return (turn) => {
      const { name, value, callers } = turn;
      const [jobs, map, semaphore] = [client.queue(name, { capacity }), client.map(name), client.semaphore(name, callers)];
      const limiter = client.limiter(name, { rate: 1e6, burst: 1e6 });
      const put = (caller) => map.set(String(caller % mapKeys), value);
      const repeat = (operation) => () => turn.repeat(operation);
      const flight = (group) => repeat((caller) => group.do(String(caller), () => value).then(turn.expect));
      return {
        ...queueWorkloads(turn, {
          put: (element) => jobs.put(element),
          putAll: (elements) => jobs.sendAll(elements),
          work: (job) => workers.queue(name, { capacity }).work({ concurrency: callers }, (delivery) => job(delivery.value)),
          close: () => jobs.close(),
        }),
        "map-get": repeat(() => map.get("0").then(turn.expect)),
        "map-put": repeat(put),
        watch: () => watch(turn, map, put),
        lock: repeat((caller) => client.locks.request(`${name}/${caller}`, () => {})),
        semaphore: repeat(() => semaphore.request(() => {})),
        election: repeat(async (caller) => (await client.election(`${name}/${caller}`).campaign("candidate")).resign()),
        limiter: repeat(() => limiter.acquire()),
        once: repeat(() => client.once(name).run(() => value).then(turn.expect)), // a new handle, because a handle caches the result
        flight: flight(client.flight(name)),
        "flight-kept": flight(client.flight(name, { keep: 3_600_000 })),
      };
    };
  },

  async jetstream() {
    const connect = async () =>
      require("@nats-io/jetstream").jetstream(await require("@nats-io/transport-node").connect({ servers: addresses }), { timeout });
    const js = await connect();
    const consumer = await (await connect()).consumers.get(stream, consumerName);
    const put = (element) => js.publish(stream, JSON.stringify(element));
    return (turn) =>
      queueWorkloads(turn, {
        put,
        async putAll(elements) {
          const rest = elements.values();
          const send = async () => {
            for (const element of rest) await put(element);
          };
          await Promise.all(Array.from({ length: Math.min(publishWindow, publishWindowBytes / turn.size) }, send));
        },
        // The jobs run in the callback, which is fastest if they never wait. The last confirmation covers all jobs.
        async work(job) {
          const done = Promise.withResolvers();
          let left = turn.count;
          const callback = (message) => {
            job(message.json());
            if (--left > 0) message.ack();
            else done.resolve(message.ackAck({ timeout }));
          };
          const messages = await consumer.consume({ max_messages: turn.prefetch, callback });
          await done.promise;
          await messages.close();
        },
      });
  },
};

const workloads = await kinds[kind]();
for await (const line of createInterface({ input: process.stdin })) {
  const turn = new Turn(JSON.parse(line));
  await workloads(turn)[turn.workload]();
  console.log(JSON.stringify(turn.finish()));
}
process.exit();
