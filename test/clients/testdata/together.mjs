// The TypeScript program of ../together_test.go, which describes its commands.

import { createInterface } from "node:readline";
import { Client, DeadlockError, FlightError } from "../../../clients/typescript/dist/index.js";

const client = new Client({ name: "typescript", ttl: 60_000, detectDeadlocks: true });
const shards = client.shards("tenants", 8);
const observer = shards.observe();
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

function write(result, value) {
  console.log(JSON.stringify({ result, value }));
}

/** Takes one lock under another, and returns the cycle if that is refused. */
async function nest(outer, inner) {
  try {
    return await client.locks.request(outer, async () => {
      write("held");
      await lines.next();
      return client.locks.request(inner, () => null);
    });
  } catch (error) {
    if (!(error instanceof DeadlockError)) throw error;
    return error.cycle.map((w) => `${w.who.name} ${w.holds[0].name} ${w.wants.name} ${w.wants.site}`);
  }
}

/** Returns the outcomes of so many callers, which share one call. */
function flight(key, callers) {
  async function run() {
    write("running");
    const { value, error } = JSON.parse((await lines.next()).value);
    if (error) throw new Error(error);
    return value;
  }
  const failure = (error) => (error instanceof FlightError ? { error: error.text, remote: true } : { error: error.message });
  return Promise.all(Array.from({ length: callers }, () => client.flight("together").do(key, run).then((value) => ({ value }), failure)));
}

/** Returns the shard of each key with its owner. */
function routes(keys, ownerOf) {
  return Promise.all(keys.map(async (key) => {
    const shard = shards.of(key);
    const owner = await ownerOf(shard);
    return owner ? `${shard} ${owner.value} ${owner.token}` : `${shard}`;
  }));
}

const COMMANDS = {
  nest,
  flight,
  route: (keys) => routes(keys, (shard) => shards.owner(shard)),
  observe: (keys) => observer.next().then(({ value: owners }) => routes(keys, (shard) => owners[shard])),
  once: (name, value) => client.once(name).run(() => value),
  swap: (key, old, value) => client.map("values").compareAndSet(key, old, value),
};

write("ready");
for await (const line of lines) {
  const command = JSON.parse(line);
  write("ok", await COMMANDS[command.do](...command.args));
}
