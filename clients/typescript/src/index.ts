// The client of coordd for Node. It follows clients/README.md, whose rules K1 to K34 the comments cite.
//
//   locks, semaphore, election, queue, limiter, once, map   the API; each turns its arguments into a call
//   flight, shared-call, shards                             the API that is composed of onces and elections (K20 to K23)
//   sender, progress                                        bulk sends (K27)
//   loops, policy, worker, pacer, watch                     loops that outlast outages (K13 to K15, K24)
//   prefetcher, batch, batch-memory, batch-thread           jobs that a worker receives in batches (K34)
//   call, calls, local-queue, hold, scopes                  waits, order and ends of calls; loss, release and nesting (K8 to K10, K16)
//   merging, extras                                         queued calls that share requests, and give way at a quota (K33)
//   pool, session, deadline, clock                          sessions and their deadlines (K4, K5, K7)
//   renewer, renewal-thread, standby                        renewals from a worker thread (K6, K29)
//   transport, answers, node, http, settings                nodes, repeated requests, TLS and tokens (K1 to K3, K18)
//   discovery, leader                                       the first node and new leaders (K28, K19)
//   pause, ping                                             frozen processes and readiness checks (K25, K26)
//   events, tracing                                         diagnostics channels and spans (K11, K12)

// The declarations need this library even if the program does not name it.
/// <reference lib="esnext.disposable" preserve="true" />

export { Client, locks } from "./client.js";
export { Delivery } from "./delivery.js";
export { type CampaignOptions, Election, type Leader, Leadership, type LeadOptions } from "./election.js";
export {
  ClientClosedError,
  CoorddError,
  type CycleWait,
  DeadlockError,
  FlightError,
  HoldLostError,
  type ObjectSite,
  OutcomeUnknownError,
  QueueClosedError,
  RefusedError,
  StaleTokenError,
  UnavailableError,
} from "./errors.js";
export type { Events } from "./events.js";
export * as fence from "./fence.js";
export { Flight, type FlightOptions, type FlightSettings } from "./flight.js";
export { Hold } from "./hold.js";
export type { Identity } from "./identity.js";
export { Limiter, type LimiterOptions, type TakeOptions } from "./limiter.js";
export { type Lock, type LockAllOptions, LockHold, LockManager, type LockOptions, type Locks } from "./locks.js";
export { type MapEvent, type MapSettings, SharedMap } from "./map.js";
export { Once, type OnceRun, type OnceSettings } from "./once.js";
export type { AcquireOptions, WaitOptions, WatchOptions } from "./options.js";
export { type SendProgress, sendProgress } from "./progress.js";
export type { LockInfo, LockManagerSnapshot, LockMode, QueryOptions } from "./query.js";
export { type PutOptions, Queue, type QueueOptions, type RetryPolicy, type WorkOptions } from "./queue.js";
export { Permit, Semaphore, type SemaphoreOptions, type SemaphoreSettings } from "./semaphore.js";
export type { ClientOptions } from "./settings.js";
export { Shards } from "./shards.js";
