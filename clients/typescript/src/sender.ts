// Sends the values of an iterable in batches (rule K27). One loop reads and encodes the values into a bounded buffer.
// Another sends from the front of that buffer, so an element never waits for the next one.

import type { Signal } from "./cancellation.js";
import { monotonic, setImmediate } from "./clock.js";
import { OutcomeUnknownError } from "./errors.js";
import { encode } from "./json.js";
import { Waiters } from "./waiting.js";

const MAX_BATCH = 1024;

/** In characters of base64. */
export const MAX_BATCH_SIZE = 240 << 10;

/** How long the iterator may block the event loop before its elements are flushed, in ms. */
const TIME_SLICE = 10;

type Values = Iterable<unknown> | AsyncIterable<unknown>;

/** Sends a prefix of a batch, and returns its length. It waits for room only if the batch has a single element. */
type Send = (batch: string[]) => Promise<number>;

/** One bulk send. */
export class Sender {
  readonly progress = { sent: 0, unknown: 0 };
  /** Includes the elements in flight. */
  readonly #buffer: string[] = [];
  readonly #added = new Waiters<undefined>();
  readonly #removed = new Waiters<undefined>();
  #size = 0;
  #inputEnded = false;
  #stopped = false;
  /** When reading began in the current iteration of the event loop. */
  #busySince = Infinity;

  /** Sends all values. An error in the input is thrown after the values before it have been sent. */
  async run(values: Values, send: Send, signal: Signal): Promise<void> {
    signal.throwIfAborted();
    const reading = this.#read(values, signal);
    const end = (): void => {
      this.#inputEnded = true;
      this.#added.serve(undefined);
    };
    const ended = reading.then(end, end);
    try {
      await this.#sendBatches(send, signal);
    } catch (error) {
      this.#stopped = true;
      // An iterator cannot be closed during a call to next, which might never return.
      if (this.#removed.serve(undefined)) await ended;
      throw error;
    }
    await reading;
  }

  async #read(values: Values, signal: Signal): Promise<void> {
    // Nothing can be sent while a synchronous iterator blocks, so it counts as slow until it has been timed.
    let slow = !Array.isArray(values) && !(Symbol.asyncIterator in values);
    this.#beginTimeSlice();
    for await (const value of values) {
      const element = encode("the element", value);
      this.#buffer.push(element);
      this.#size += element.length;
      this.#beginTimeSlice();
      slow ||= !Array.isArray(values) && monotonic() - this.#busySince > TIME_SLICE;
      while (!this.#stopped && (slow ? this.#buffer.length > 0 : this.#isFull())) await this.#removed.wait();
      if (this.#stopped) return;
      slow = false;
      this.#beginTimeSlice();
    }
    signal.throwIfAborted(); // the input might have ended early because of the signal
  }

  /** Wakes the sending loop once the event loop runs again, so that all values that are available now share a batch. */
  #beginTimeSlice(): void {
    if (this.#busySince < Infinity) return;
    this.#busySince = monotonic();
    setImmediate(() => {
      this.#busySince = Infinity;
      this.#added.serve(undefined);
    });
  }

  #isFull(): boolean {
    return this.#buffer.length >= 2 * MAX_BATCH || this.#size >= 2 * MAX_BATCH_SIZE;
  }

  async #sendBatches(send: Send, signal: Signal): Promise<void> {
    let limit = MAX_BATCH;
    let blocked = false;
    for (;;) {
      while (this.#buffer.length === 0 && !this.#inputEnded) await this.#added.wait(signal);
      if (this.#buffer.length === 0) return;
      const batch = this.#nextBatch(blocked ? 1 : limit);
      let sent: number;
      try {
        sent = await send(batch);
      } catch (error) {
        if (error instanceof OutcomeUnknownError) this.progress.unknown = batch.length;
        throw error;
      }
      blocked = sent < batch.length;
      // The cluster also logs the elements that do not fit.
      if (batch.length > 1) limit = Math.min(Math.max(2 * sent, blocked ? 2 : limit), MAX_BATCH);
      this.progress.sent += sent;
      for (const element of this.#buffer.splice(0, sent)) this.#size -= element.length;
      this.#removed.serve(undefined);
    }
  }

  #nextBatch(limit: number): string[] {
    let size = 0;
    return this.#buffer.slice(0, limit).filter((element) => (size += element.length) <= MAX_BATCH_SIZE);
  }
}
