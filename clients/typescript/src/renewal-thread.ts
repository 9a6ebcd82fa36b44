// The program of the worker thread that renews the sessions of one client (rule K6), and sends the requests of its
// batches (rule K34). renewer.ts starts it.

import { parentPort, workerData } from "node:worker_threads";
import { type BatchOrder, type BatchReply, HeldBatches } from "./batch-thread.js";
import { catchUp, clearTimeout, monotonic, setTimeout } from "./clock.js";
import { Deadline } from "./deadline.js";
import type { Events } from "./events.js";
import type { Fault } from "./node.js";
import type { Lease } from "./protocol.js";
import type { Settings } from "./settings.js";
import { Standby } from "./standby.js";
import { type Route, type Target, Transport } from "./transport.js";

/** A message to the thread. */
export type Order =
  | { type: "start"; lease: Lease; memory: SharedArrayBuffer; route: Route; sentAt: number }
  | { type: "stop"; id: string }
  | { type: "batch"; id: string; ticket: number; order: BatchOrder };

/**
 * A message from the thread: the ids of lost sessions, why renewals are failing, the reply to an order for a batch, or an event,
 * whose listeners run in the program's thread. The first one has no ids, and says that the thread runs.
 */
export type Report = { lost: string[] } | { faults: string } | { ticket: number; reply: BatchReply } | { event: keyof Events; message: Events[keyof Events] };

const PATH = "sessions:renew";

/** Bounds the number of unanswered requests if the TTL is long. */
const LONGEST_REQUEST = 60_000;

/** Timers stand still while the machine is suspended, so only a look at the wall clock shows that a lease is over (rule K7). */
const LONGEST_SLEEP = 1000;

const settings = workerData as Settings;
const patience = Math.min(settings.ttl / 10, 1000);
const transport = new Transport(settings, (event, message) => report({ event, message }));
const standby = new Standby(transport, settings);
const batches = new HeldBatches(settings, (event, message) => report({ event, message }));
const sessions = new Map<string, { lease: Lease; deadline: Deadline }>();

/** The last error of each node since the last successful renewal. */
const faults = new Map<string, string>();

/** The latest request, as long as no request has been answered since it began. */
let unanswered: (Target & { began: number; fault: Fault }) | undefined;
let alarm: { at: number; timer: NodeJS.Timeout } | undefined;

function report(message: Report): void {
  parentPort?.postMessage(message);
}

/** Makes sure that tick runs after at most this many ms. */
function wakeWithin(ms: number): void {
  const delay = Math.min(ms, LONGEST_SLEEP);
  const at = monotonic() + delay;
  if (alarm && alarm.at <= at) return;
  clearTimeout(alarm?.timer);
  alarm = { at, timer: setTimeout(tick, Math.max(Math.ceil(delay), 0)) };
}

/** Reports the lost sessions, and sends a request if one is due. */
function tick(): void {
  alarm = undefined;
  const lost: string[] = [];
  let due = Infinity;
  for (const [id, { deadline }] of sessions) {
    // The time is read before the pause. So if this skips a renewal, Session.resumeRenewals finds it due, and sends an order.
    const left = deadline.untilRenewal();
    if (deadline.loss()) lost.push(id);
    else if (left > 0 || !deadline.paused) due = Math.min(due, left);
  }
  for (const id of lost) sessions.delete(id);
  if (lost.length > 0) report({ lost });
  if (sessions.size === 0) return;

  const delay = Math.max(due, unanswered ? unanswered.began + patience - monotonic() : 0);
  if (delay <= 0) void renew();
  else standby.maintain();
  wakeWithin(delay <= 0 ? patience : delay);
}

async function renew(): Promise<void> {
  const batch = [...sessions.values()].filter(({ deadline }) => !deadline.paused);
  if (batch.length === 0) return;
  if (unanswered) {
    transport.leave(unanswered, unanswered.fault);
    transport.retrying(unanswered, PATH, unanswered.fault.reason);
  }
  const node = standby.choose();
  const sent = (unanswered = { node, address: node.addresses[0], began: monotonic(), fault: { reason: `no response in ${patience} ms` } });
  const request = { path: PATH, body: JSON.stringify({ leases: batch.map(({ lease }) => lease) }) };
  const attempt = await transport.attempt(request, Math.min(settings.ttl, LONGEST_REQUEST), node);
  standby.ended(node);
  if (attempt.kind !== "answer") {
    sent.address = attempt.address;
    sent.fault = attempt.kind === "refusal" ? { reason: attempt.error.message } : attempt;
    faults.set(node.endpoint.address, sent.fault.reason.trim());
    report({ faults: [...faults].map(([address, reason]) => `${address}: ${reason}`).join("; ") });
    return;
  }
  if (faults.size > 0) report({ faults: "" });
  faults.clear();
  const { renewals } = attempt.body as { renewals?: string[] };
  if (renewals?.length !== batch.length) return;
  batch.forEach(({ deadline }, i) => {
    if (renewals[i] === "RENEWAL_RENEWED") deadline.renew(attempt.began);
    else deadline.lose(renewals[i] === "RENEWAL_REVOKED" ? "revoked" : "over");
  });
  unanswered = undefined;
  standby.renewed(node);
  wakeWithin(0);
}

parentPort?.on("message", (order: Order) => {
  if (order.type === "batch") {
    void batches.obey(order.id, order.order).then((reply) => report({ ticket: order.ticket, reply }));
    return;
  }
  if (order.type === "stop") {
    sessions.delete(order.id);
    batches.drop(order.id);
    return;
  }
  catchUp(order.sentAt);
  const deadline = new Deadline(settings.ttl, order.memory);
  sessions.set(order.lease.session_id, { lease: order.lease, deadline });
  // While renewals fail, this thread knows better which node to ask.
  if (order.route.cluster !== transport.cluster) unanswered = undefined;
  if (!unanswered) transport.route = order.route;
  wakeWithin(deadline.untilRenewal());
});
report({ lost: [] });
