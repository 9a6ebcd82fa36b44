// Each request under way needs a connection. These limits leave file descriptors for renewals and for the program.

import { readFileSync } from "node:fs";
import { Gate } from "./waiting.js";

/** About as many files as Node and one worker thread keep open. */
const OWN_FILES = 40;

function fileLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? Infinity);
  } catch {
    return Infinity; // only Linux has this file
  }
}

const spare = Math.max(fileLimit() - OWN_FILES, 16);

/** The limit of one client for requests that do not wait (rule K3), and for its idle connections to an address. */
export const MAX_SHORT_REQUESTS = Math.min(64, Math.floor(spare / 16));

/** Admits the waiting requests of all clients. A call keeps its place in the cluster between two of its requests. */
export const waitingRequests = new Gate(Math.floor(spare / 2));
