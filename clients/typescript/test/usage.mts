// types.test.mjs compiles this program, and does not run it.

import { Client, HoldLostError, type Lock, locks, sendProgress } from "coordd";

export async function useLocks(signal: AbortSignal): Promise<bigint[]> {
  const token: bigint = await locks.request("a", async (lock: Lock) => lock.token);
  const waited: bigint = await locks.request("a", { mode: "shared", signal }, (lock) => lock.token);
  // @ts-expect-error With ifAvailable the lock may be null.
  await locks.request("a", { ifAvailable: true }, (lock) => lock.token);
  // @ts-expect-error There is no such mode.
  await locks.acquire("a", { mode: "read" });
  await using hold = await locks.acquire("a");
  await using tried = await locks.acquire("b", { ifAvailable: true });
  return [token, waited, hold.token, tried?.token ?? 0n, ...(await locks.query()).held.map((lock) => lock.token)];
}

export async function useValues(client: Client): Promise<number> {
  for await (const event of client.map<number>("m").watch()) if (event.type === "stored") return event.value;
  for await (const leader of client.election("e").observe()) if (leader) return leader.value.length;
  // @ts-expect-error The value has another type.
  await client.once<number>("o").run(() => "text");
  // @ts-expect-error The value has another type.
  await client.flight<number>("f").do("key", () => "text");
  for await (const [owner] of client.shards("s", 4).observe()) if (owner) return client.flight("f").do(owner.value, { timeout: 1 }, async () => 7);
  return client.once("o").run(() => client.locks.requestAll(["a", "b"], ({ names }) => names.length));
}

export async function useClient(): Promise<number> {
  await using client = new Client({ ttl: 5000 });
  await using leadership = await client.election("e").campaign("me");
  const queue = client.queue<{ id: number }>("q");
  // @ts-expect-error The element has another type.
  await queue.put("text");
  // @ts-expect-error A string is not a list of elements.
  await client.queue<string>("q").sendAll("text");
  await queue.sendAll(new Set([{ id: 1 }])).catch((error: unknown) => sendProgress(error)?.sent);
  for await (const job of queue) await job.nack(job.value.id.toFixed());
  if (leadership.signal.reason instanceof HoldLostError) return queue.process((job) => job.value.id);
  return client.semaphore("s", 2).request((permit) => permit.slot);
}
