// The events of rule K11. Each has a channel of node:diagnostics_channel, such as coordd:retry.

import { type Channel, channel } from "node:diagnostics_channel";

/** The message of each channel, by its name after `coordd:`. A node is `host:port`. */
export interface Events {
  /** A request is repeated. */
  retry: { node: string; path: string; reason: string };
  /** A node has begun to fail. */
  failover: { node: string; next: string; reason: string };
  /** A hold is lost, except by the close of the client. */
  lost: { object: string; reason: string };
  /** The client continues in a restored cluster. */
  restored: { node: string; cluster: string };
  /** A job has failed, or a loop goes on after an error. */
  failed: { object: string; reason: string; error: unknown };
}

/** If Node collects a channel that nobody refers to, it can drop a subscription that follows soon after. */
const channels: Partial<Record<keyof Events, Channel>> = {};

/** @internal */
export function publish<Name extends keyof Events>(name: Name, message: Events[Name]): void {
  (channels[name] ??= channel(`coordd:${name}`)).publish(message);
}
