// Compares sendAll with a put loop, and shows that its memory does not grow with the input. It leaves its values in the
// cluster. In the root of the repository, while a disposable cluster (`make run`) is running:
//
//   make typescript && node --expose-gc clients/typescript/bench-send.mjs

import { Client } from "coordd";

const [LOOP, BULK] = [1000, 60_000];
const client = new Client();

/** Yields values with about 100 bytes of JSON each. */
function* values(count, sample) {
  for (let id = 1; id <= count; id++) {
    yield { id, text: "x".repeat(80) };
    if (id % 3000 === 0) sample?.();
  }
}

/** Returns the values per second that a function sends to a new queue. */
async function rate(send, count, sample) {
  const began = performance.now();
  await send(client.queue(`bench/${crypto.randomUUID()}`), values(count, sample));
  return Math.round((1000 * count) / (performance.now() - began));
}

async function loop(queue, input) {
  for (const value of input) await queue.put(value);
}

const bulk = (queue, input) => queue.sendAll(input);

await rate(loop, LOOP); // warm up
const [slow, fast] = [await rate(loop, LOOP), await rate(bulk, BULK)];
console.log(`put ${slow}/s, sendAll ${fast}/s, ratio ${(fast / slow).toFixed(1)}`);
for (const count of [BULK / 10, BULK]) {
  let peak = 0;
  await rate(bulk, count, () => {
    globalThis.gc();
    peak = Math.max(peak, process.memoryUsage().heapUsed);
  });
  console.log(`peak live heap for ${count} values: ${peak >> 10} KiB`);
}
await client.close();
