// The events of rule K11. Each has a channel of node:diagnostics_channel, such as coordd:retry.

import { channel } from "node:diagnostics_channel";
import { monotonic } from "./clock.js";
import { CoorddError } from "./errors.js";

const REPORT_INTERVAL = 60_000;

/**
 * The message types of the `coordd:*` diagnostics channels. Nodes are identified by `host:port`. If its channel has no
 * subscriber, any event except `retry` and `failover` is emitted as a process warning instead.
 */
export interface Events {
  /** A request is being retried. */
  retry: { node: string; path: string; reason: string };
  /** A previously healthy node failed a request. */
  failover: { node: string; next: string; reason: string };
  /** A hold was lost for a reason other than closing the client. */
  lost: { object: string; reason: string };
  /**
   * A callback or block is still running although its hold was lost and another client can now acquire it. Until it
   * returns, `Election.run` does not campaign again, and `Queue.work` does not reuse the job's slot.
   */
  overrun: { object: string };
  /** The client switched to a cluster that was restored from a backup. */
  restored: { node: string; cluster: string };
  /** A job failed, or a long-running call such as `work` is retrying after an error. Retries are reported at most once a minute. */
  failed: { object: string; reason: string; error: unknown };
}

/** Describes the events that a program must not miss. */
const warnings: { [Name in keyof Events]?: (message: Events[Name]) => string } = {
  lost: ({ object, reason }) => `${object} was lost: ${reason}`,
  overrun: ({ object }) => `${object} was lost and can now go to another client, but its work is still running`,
  restored: ({ node, cluster }) => `switched to the restored cluster ${cluster} at ${node}`,
  failed: ({ object, reason, error }) => `${object}: ${(Error.isError(error) && !(error instanceof CoorddError) && error.stack) || reason}`,
};

/** @internal Limits the reports of a recurring problem to one per minute. */
export class Throttle {
  #next = 0;

  allow(): boolean {
    if (monotonic() < this.#next) return false;
    this.#next = monotonic() + REPORT_INTERVAL;
    return true;
  }
}

/** @internal */
export function publish<Name extends keyof Events>(name: Name, message: Events[Name]): void {
  const events = channel(`coordd:${name}`);
  if (events.hasSubscribers) events.publish(message);
  else if (warnings[name]) process.emitWarning(warnings[name](message), "CoorddWarning");
}
