// Owns the worker thread of renewal-thread.ts.

import { Worker } from "node:worker_threads";
import type { BatchOrder, BatchReply } from "./batch-thread.js";
import { CoorddError, messageOf } from "./errors.js";
import { publish } from "./events.js";
import { source } from "./renewal-source.js";
import type { Order, Report } from "./renewal-thread.js";
import type { Settings } from "./settings.js";

export class Renewer {
  /** Resolves when the thread runs, and rejects if it cannot start. */
  readonly ready: Promise<void>;
  /** Why the latest renewals have failed, or "". */
  faults = "";
  readonly #worker: Worker;
  readonly #asked = new Map<number, (reply: BatchReply) => void>();
  #tickets = 0;

  constructor(settings: Settings, events: { lost(ids: string[]): void; ended(): void }) {
    // The flags of the program, also those in NODE_OPTIONS, could load code into the thread or keep it from starting.
    // The one variable that it inherits is needed to list the same default CAs as the application's thread.
    const env = { NODE_EXTRA_CA_CERTS: process.env.NODE_EXTRA_CA_CERTS ?? "" };
    this.#worker = new Worker(source, { eval: true, workerData: settings, execArgv: [], env });
    this.ready = new Promise((resolve, reject) => {
      let cause: unknown = "it was stopped";
      this.#worker.on("message", (report: Report) => {
        resolve();
        if ("lost" in report) events.lost(report.lost);
        else if ("faults" in report) this.faults = report.faults;
        else if ("reply" in report) this.#asked.get(report.ticket)?.(report.reply);
        else publish(report.event, report.message);
      });
      this.#worker.on("error", (error) => {
        cause = error;
        process.emitWarning(`the lease renewal thread failed, so all holds are lost: ${messageOf(error)}`, "CoorddWarning");
      });
      this.#worker.on("exit", () => {
        reject(new CoorddError(`start the lease renewal thread: ${messageOf(cause)}`, { cause }));
        events.ended();
      });
    });
    this.#worker.unref();
  }

  send(order: Order): void {
    this.#worker.postMessage(order);
  }

  /** Gives an order for the batch of a session. The promise stays pending if the thread ends. */
  ask(id: string, order: BatchOrder): Promise<BatchReply> {
    const ticket = ++this.#tickets;
    this.send({ type: "batch", id, ticket, order });
    return new Promise<BatchReply>((resolve) => this.#asked.set(ticket, resolve)).finally(() => this.#asked.delete(ticket));
  }

  async close(): Promise<void> {
    await this.#worker.terminate();
  }
}
