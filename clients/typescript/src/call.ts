// What the API passes to calls.ts, and what it gets back for a hold.

import type { Signal } from "./cancellation.js";
import type { NamedHold } from "./protocol.js";
import type { Scopes } from "./scopes.js";
import type { Session, SessionRequest } from "./session.js";
import type { Subject, Trace } from "./tracing.js";

/** Describes how a call merges with others (rule K33). */
export interface Merge {
  /** Only calls with equal settings merge. */
  settings: string;
  /** The call's share of `maxWeight`, which limits a group. */
  weight: number;
  maxWeight: number;
  /** Returns one non-blocking change with the effect of all bodies. Calls for holds have none, and are sent concurrently. */
  combine?: (bodies: never[]) => Call;
}

export interface Call {
  /** Names the call in errors, such as `lock "a"`. */
  what: string;
  path: string;
  body: object;
  /** For a call that may wait: identifies its queue in the cluster, unless it is exempt from rule K9. */
  queue?: unknown[] | "exempt";
  /** Infinity for none. With 0 the call only tries. */
  timeout?: number;
  signal?: Signal | undefined;
  /** Keeps a call that only tries in order with the other calls of its queue, instead of letting it go ahead. */
  ordered?: boolean;
  /** The call may wait in the cluster together with adjacent readers in its queue. */
  reader?: boolean;
  /** Set if the call can share a request with its neighbours in its queue. */
  merge?: Merge;
  /** Called before the call is sent in a session. */
  onSession?: (session: Session, requestId: string) => void;
  /** Called when the cluster accepts the call, or the call ahead of it in its local queue (rule K24). */
  onAccepted?: () => void;
  /** Set if the call has spans (rule K12). */
  subject?: Subject;
  /** Set instead of `subject` if the call is part of a longer span. */
  traceparent?: string | undefined;
  /** The place in the program. Set if the call takes part in the search for deadlocks (rule K16). */
  site?: string | undefined;
  /** The call revokes the holders, so it cannot be part of a deadlock. */
  steals?: boolean;
  /** If the call is given up, a grant that crosses is given back as unused before the call ends. */
  giveBack?: boolean;
  /** The lock delay of the hold, in ms. */
  lockDelay?: number | undefined;
  /**
   * The call stands for the callers of a flight. It names no lineage and ignores a shutdown, which concern each caller.
   * It and its hold outlast the outage limit, because another session would not get the result.
   */
  shared?: boolean;
}

/** What a hold needs from its session. A prefetched job has a slot in its batch instead. */
export interface HoldSession
  extends Pick<Session, "keep" | "unused" | "lockDelay" | "deadline" | "signal" | "loss" | "explain" | "lose" | "pauseRenewals" | "resumeRenewals" | "nextRequestId"> {
  send(request: SessionRequest): Promise<unknown>;
}

/** What a hold is made from. */
export interface Grant<S extends HoldSession = HoldSession> {
  what: string;
  /** Takes the session back; see Pool. */
  pool: { put(session: S): void; discard(session: S): Promise<void> };
  session: S;
  requestId: string;
  scopes: Scopes;
  named: NamedHold | undefined;
  trace: Trace | undefined;
  /** Aborts when a shutdown begins. */
  draining: Signal;
}
