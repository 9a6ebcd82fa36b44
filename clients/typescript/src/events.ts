// The events of rule K11. Each has a channel of node:diagnostics_channel, such as coordd:retry.

import { type Channel, channel } from "node:diagnostics_channel";

/** The message types of the `coordd:*` diagnostics channels. Nodes are identified by `host:port`. */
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
  /**
   * A job failed, or a long-running call such as `work` is retrying after an error. Retries are reported at most once a
   * minute. If the call has lost its credentials or permissions, it also emits a process warning.
   */
  failed: { object: string; reason: string; error: unknown };
}

/** If Node collects a channel that nobody refers to, it can drop a subscription that follows soon after. */
const channels: Partial<Record<keyof Events, Channel>> = {};

/** @internal */
export function publish<Name extends keyof Events>(name: Name, message: Events[Name]): void {
  (channels[name] ??= channel(`coordd:${name}`)).publish(message);
}
