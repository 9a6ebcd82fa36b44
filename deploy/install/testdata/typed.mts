// A user's program, which tsc checks against the installed package.
import { Client } from "coordd";

async function take(client: Client, name: string): Promise<bigint> {
  await using hold = await client.locks.acquire(name);
  return hold.token;
}

export async function misuse(client: Client): Promise<void> {
  // @ts-expect-error: if the package had no types, tsc would report that this comment is not needed.
  await client.locks.acquire(42);
}

const client = new Client();
await take(client, "typed/typescript");
console.log(await take(client, "typed/typescript")); // would wait forever if the first hold were left
await client.close();
