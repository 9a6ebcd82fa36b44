// Reads the changes of objects, through failures of nodes (rule K15).

import { type Failure, failureOf, parseObject } from "./answers.js";
import type { Calls } from "./calls.js";
import { onAbort, type Signal } from "./cancellation.js";
import { now } from "./clock.js";
import type { Lines } from "./connection.js";
import { isRefusal, messageOf } from "./errors.js";
import { LEADER_CHANGED } from "./http.js";
import type { Loop } from "./loops.js";
import type { Changes } from "./protocol.js";
import { type Answer, ClusterChanged } from "./transport.js";
import { abortable, within } from "./waiting.js";

const PATH = "objects:watch";

/** A node sends at least its revision every 5 s. */
const LONGEST_SILENCE = 8000;

/** A place in the history of a cluster. */
export interface Position {
  cluster: string | undefined;
  revision: string;
}

/** One object, or all whose names have a prefix. */
export type Selector = { name: string } | { prefix: string };

/**
 * Yields the changes that follow the position `after`. If no position is given and a single object is being watched,
 * the object's current state is yielded first. The generator returns if the position becomes invalid, for example
 * after a cluster restore. The caller must then read the state again.
 */
export async function* watch(loop: Loop, kind: string, of: Selector, after?: Position): AsyncGenerator<Changes> {
  const { calls, signal } = loop;
  const { transport } = calls;
  const [field, name] = "name" in of ? ["name", of.name] : ["prefix", of.prefix];
  const open = (): Promise<Answer<{ result: Changes }>> => {
    const path = `${PATH}?kind=${kind}&${field}=${encodeURIComponent(name)}${after ? `&after=${after.revision}` : ""}`;
    return calls.pending(signal, (signal) => transport.send({ path, signal, stream: true, cluster: after?.cluster }));
  };
  for (let failures = 0; ; failures++) {
    try {
      const answer = await loop.retry(open);
      const { cluster } = transport;
      for await (const changes of read(calls, answer, signal)) {
        if (cluster !== transport.cluster) return;
        if (changes !== answer.body.result) failures = 0;
        after = { cluster, revision: changes.revision };
        yield changes;
      }
    } catch (error) {
      if (error instanceof ClusterChanged || (after && isRefusal(error, "INVALID"))) return;
      throw error;
    }
    await loop.backOff(failures);
  }
}

/** Yields the responses of one stream, until it fails. */
async function* read(calls: Calls, answer: Answer<{ result: Changes }>, signal: Signal | undefined): AsyncGenerator<Changes> {
  const lines = answer.rest as Lines;
  const forget = onAbort(signal, () => lines.close());
  try {
    let next: Changes | Failure = answer.body.result;
    let heard = answer.began;
    while (!("kind" in next)) {
      heard = now();
      yield next;
      next = await calls.pending(signal, (signal) => abortable(readNext(lines), signal));
    }
    if (next.kind === "refusal") return; // a new request, with the current credentials, shows whether the error persists
    if (next.reason !== LEADER_CHANGED && !calls.transport.movedSince(heard)) calls.transport.leave(answer, next);
    calls.transport.retrying(answer, PATH, next.reason);
  } finally {
    forget();
    lines.close();
  }
}

async function readNext(lines: Lines): Promise<Changes | Failure> {
  try {
    const line = await within(LONGEST_SILENCE, lines.next());
    return (parseObject(line)?.result as Changes | undefined) ?? failureOf(200, line);
  } catch (error) {
    return { kind: "fault", reason: messageOf(error), inDoubt: false };
  }
}
