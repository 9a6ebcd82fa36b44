// Detects that the process was frozen, as on serverless platforms (rule K25).

import { clearTimeout, elapsedSince, now, setInterval } from "./clock.js";

const TICK = 1000;
const SHORTEST_PAUSE = 5000;

/** Calls `onPause` after the event loop has not run for several seconds. Its owner must close it. */
export class PauseDetector {
  readonly #timer = setInterval(() => this.check(), TICK).unref();
  #checked = now();

  constructor(private readonly onPause: () => void) {}

  /** Checks immediately. After a pause, the application can run before any timer fires. */
  check(): void {
    const elapsed = elapsedSince(this.#checked);
    this.#checked = now();
    if (elapsed > SHORTEST_PAUSE) this.onPause();
  }

  close(): void {
    clearTimeout(this.#timer);
  }
}
