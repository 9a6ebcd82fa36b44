// Runs one of the TypeScript recipes from docs/recipes.md. In a copy of this directory:
//
//   npm install /path/to/coordd-VERSION.tgz typescript @types/node
//   npx tsc && node dist/main.js run-under-lock
import { Client } from "coordd";
import * as recipes from "./recipes.js";
import { closeInput } from "./work.js";

const [name = "", ...args] = process.argv.slice(2);
const [argument = ""] = args;
const client = new Client({ name: "recipe" });
const known: Record<string, () => Promise<void>> = {
  "run-under-lock": () => recipes.runUnderLock(client),
  "skip-if-busy": () => recipes.skipIfBusy(client),
  "wait-with-timeout": () => recipes.waitWithTimeout(client, Number(argument) * 1000),
  "fenced-write": () => recipes.fencedWrite(client, argument),
  "read-catalog": () => recipes.readCatalog(client),
  "write-catalog": () => recipes.writeCatalog(client),
  "stop-on-loss": () => recipes.stopOnLoss(client),
  "use-slot": () => recipes.useSlot(client),
  "lead": () => recipes.lead(client, argument),
  "find-leader": () => recipes.findLeader(client),
  "submit-job": () => recipes.submitJob(client, argument),
  "process-jobs": () => recipes.processJobs(client),
  "limit-rate": () => recipes.limitRate(client, args),
};
try {
  const recipe = known[name];
  if (!recipe) throw new Error(`name one of the recipes ${Object.keys(known).sort().join(", ")}`);
  await recipe();
} finally {
  closeInput();
  await client.close();
}
