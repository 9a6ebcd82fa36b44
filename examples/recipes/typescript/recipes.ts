// The TypeScript recipes. docs/recipes.md explains several of them.
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, HoldLostError } from "coordd";
import { work } from "./work.js";

export async function runUnderLock(client: Client) {
  await client.locks.request("report", (lock) => work("write the report", lock.signal));
}

export async function skipIfBusy(client: Client) {
  await client.locks.request("backup", { ifAvailable: true }, async (lock) => {
    if (lock) return work("make the backup", lock.signal);
    const { held } = await client.locks.query({ name: "backup" });
    for (const holder of held) console.log("skipped: held by", holder.who.name);
  });
}

export async function waitWithTimeout(client: Client, milliseconds: number) {
  try {
    await client.locks.request("deploy", { timeout: milliseconds }, (lock) => work("deploy", lock.signal));
  } catch (error) {
    if (!(error instanceof DOMException && error.name === "TimeoutError")) throw error;
    console.log("gave up");
  }
}

export async function fencedWrite(client: Client, url: string) {
  await client.locks.request("orders/42", async ({ token, signal }) => {
    const response = await fetch(url, { method: "PUT", body: "paid", headers: { "Fencing-Token": `${token}` }, signal });
    if (!response.ok) throw new Error(`save the order: status ${response.status}`);
  });
}

export async function readCatalog(client: Client) {
  await client.locks.request("catalog", { mode: "shared" }, (lock) => work("read the catalog", lock.signal));
}

export async function writeCatalog(client: Client) {
  await client.locks.request("catalog", (lock) => work("write the catalog", lock.signal));
}

export async function stopOnLoss(client: Client) {
  try {
    await client.locks.request("mailbox", async ({ signal }) => {
      for (;;) {
        await work("fetch mail", signal);
        await sleep(60_000, undefined, { signal });
      }
    });
  } catch (error) {
    if (!(error instanceof HoldLostError)) throw error;
    console.log("stopped: the lock is lost");
  }
}

export async function useSlot(client: Client) {
  await using permit = await client.semaphore("gpus", 2).acquire();
  await work(`train on GPU ${permit.slot}`, permit.signal);
}

export async function lead(client: Client, address: string) {
  await client.election("scheduler").run(address, ({ signal }) => work("schedule jobs", signal));
}

export async function findLeader(client: Client) {
  const leader = await client.election("scheduler").leader();
  if (leader) console.log("the leader is at", leader.value);
}

export async function submitJob(client: Client, file: string) {
  const images = client.queue<string>("images", { capacity: 100 });
  await images.setRetryPolicy({ maxAttempts: 3, backoff: 100, deadLetter: "images.dead" });
  await images.put(file);
}

export async function processJobs(client: Client) {
  process.once("SIGTERM", () => void client.shutdown());
  const images = client.queue<string>("images", { capacity: 100 });
  await images.work((job) => work(`resize ${job.value}, attempt ${job.attempt}`, job.signal));
}

export async function limitRate(client: Client, cities: string[]) {
  const limiter = client.limiter("geocoder", { rate: 5, burst: 1 });
  for (const city of cities) {
    await limiter.acquire();
    await work(`look up ${city}`);
  }
}
