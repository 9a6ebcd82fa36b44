// The TypeScript program of ../together_test.go, which describes its commands.

import { createInterface } from "node:readline";
import { Client, DeadlockError } from "../../../clients/typescript/dist/index.js";

const client = new Client({ name: "typescript", ttl: 60_000, detectDeadlocks: true });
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

const COMMANDS = {
  nest,
  once: (name, value) => client.once(name).run(() => value),
  swap: (key, old, value) => client.map("values").compareAndSet(key, old, value),
};

write("ready");
for await (const line of lines) {
  const command = JSON.parse(line);
  write("ok", await COMMANDS[command.do](...command.args));
}
