// Uses node-redlock, or only ioredis. clients_programs_test.go describes the arguments, the input and the
// output; the name of the library comes before the other arguments.
const { randomUUID } = require("node:crypto");
const readline = require("node:readline");
const Redis = require("ioredis");
const { default: Redlock, ResourceLockedError } = require("redlock");

const [library, host, port, name, ttlText] = process.argv.slice(2);
const ttl = Number(ttlText);
const client = new Redis({ host, port: Number(port) });
client.on("error", () => {}); // It connects again by itself.

function withRedlock() {
  const redlock = new Redlock([client], { retryCount: 0 });
  let lock;
  // Redlock throws the same error for a refusal and for a failure. Only its votes tell them apart.
  const vote = (step) => () =>
    step().then(
      () => true,
      async (error) => {
        const [reason] = (await error.attempts?.[0])?.votesAgainst.values() ?? [error];
        if (reason instanceof ResourceLockedError) return false;
        throw reason;
      },
    );
  return {
    take: vote(async () => (lock = await redlock.acquire([name], ttl))),
    token: () => client.call("COORD.TOKEN", name, lock.value),
    extend: vote(async () => (lock = await lock.extend(ttl))),
    release: vote(() => lock.release()),
  };
}

// No library has these texts, so coordd has to reduce them before it finds them.
function withIoredis() {
  const ifHeld = (call) => `if redis.call('get',KEYS[1])==ARGV[1] -- still ours?\nthen return ${call} else return 0 end`;
  client.defineCommand("extendLock", { numberOfKeys: 1, lua: ifHeld("redis.call('pexpire',KEYS[1],ARGV[2])") });
  client.defineCommand("releaseLock", { numberOfKeys: 1, lua: ifHeld("redis.call('del',KEYS[1])") });
  let value;
  return {
    take: async () => (await client.set(name, (value = randomUUID()), "PX", ttl, "NX")) === "OK",
    token: () => client.call("COORD.TOKEN", name, value),
    extend: async () => (await client.extendLock(name, value, ttl)) === 1,
    release: async () => (await client.releaseLock(name, value)) === 1,
  };
}

async function main() {
  const steps = library === "redlock" ? withRedlock() : withIoredis();
  for await (const step of readline.createInterface({ input: process.stdin })) {
    const answer = await steps[step]().catch((error) => `error: ${JSON.stringify(String(error))}`);
    console.log(answer === true ? "yes" : answer || "no");
  }
  client.disconnect();
}

main();
