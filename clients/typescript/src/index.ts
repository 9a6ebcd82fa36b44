// The client of coordd for Node. It follows clients/README.md, whose rules K1 to K10 the comments cite.
//
//   locks, semaphore, election, queue, limiter   the API; each turns its arguments into a call
//   calls, hold                                  waits, order and ends of calls; loss and release (K8 to K10)
//   pool, session, deadline                      sessions and their deadlines (K4, K5, K7)
//   renewer, renewal-thread                      renewals from a worker thread (K6)
//   transport, http, settings                    nodes, repeated requests, TLS and tokens (K1 to K3)

export { Client, locks } from "./client.js";
export { Election, type Leader, Leadership } from "./election.js";
export {
  ClientClosedError,
  CoorddError,
  HoldLostError,
  OutcomeUnknownError,
  QueueClosedError,
  RefusedError,
  UnavailableError,
} from "./errors.js";
export { type AcquireOptions, Hold, type WaitOptions } from "./hold.js";
export { Limiter, type LimiterOptions, type TakeOptions } from "./limiter.js";
export { type Lock, LockHold, LockManager, type LockMode, type LockOptions } from "./locks.js";
export type { Identity, LockInfo, LockManagerSnapshot, QueryOptions } from "./query.js";
export { Delivery, type PutOptions, Queue, type QueueOptions, type RetryPolicy } from "./queue.js";
export { Permit, Semaphore, type SemaphoreOptions, type SemaphoreSettings } from "./semaphore.js";
export type { ClientOptions } from "./settings.js";
