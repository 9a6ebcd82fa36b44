// Tracks a client's holds, and which of them protect the currently running code. Deadlock detection
// (rule K16) and graceful shutdown need this information.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Signal } from "./cancellation.js";
import type { NamedHold } from "./protocol.js";
import { Waiters } from "./waiting.js";

const MAX_LINEAGE = 64;

/** A hold, as far as the calls under it are concerned. */
export interface Scope {
  /** The signal of the hold, once the program has asked for it. */
  signal: AbortSignal | undefined;
  /** Set if the search for deadlocks uses the hold. */
  named: NamedHold | undefined;
}

export class Scopes {
  readonly #storage = new AsyncLocalStorage<Scope[]>();
  /** The holds that have not ended. */
  readonly #open = new Set<Scope>();
  readonly #idle = new Waiters<undefined>();

  constructor(readonly detectDeadlocks: boolean) {}

  /** Registers a hold until the returned function is called. */
  open(scope: Scope): () => void {
    this.#open.add(scope);
    return () => {
      this.#open.delete(scope);
      if (this.#open.size === 0) this.#idle.serve(undefined);
    };
  }

  /** Waits until no hold is left. Only one caller may wait. */
  async idle(): Promise<void> {
    if (this.#open.size > 0) await this.#idle.wait();
  }

  /** Returns the holds in whose blocks the caller runs, the outermost first. */
  current(): Scope[] {
    return this.#storage.getStore()?.filter((scope) => this.#open.has(scope)) ?? [];
  }

  run<T>(scope: Scope, callback: () => T): T {
    return this.#storage.run([...this.current(), scope], callback);
  }

  /** Runs a callback outside the blocks of all holds. */
  exit<T>(callback: () => T): T {
    return this.#storage.run([], callback);
  }

  /** Puts the rest of the calling function under the hold. */
  enter(scope: Scope): void {
    this.#storage.enterWith([...new Set(this.current()).add(scope)]);
  }

  /** Reports whether a call with these scopes and this signal belongs to the work under a hold. */
  isWork(scopes: Scope[], signal: Signal | undefined): boolean {
    return scopes.some((scope) => this.#open.has(scope)) || (signal !== undefined && [...this.#open].some((scope) => scope.signal === signal));
  }

  lineage(scopes: Scope[]): NamedHold[] {
    return scopes.flatMap((scope) => (scope.named && this.#open.has(scope) ? [scope.named] : [])).slice(-MAX_LINEAGE);
  }

  /**
   * Returns the file and line that called the caller, if deadlocks are detected. Public methods call it directly,
   * because in a bundle only its depth tells a frame of the program from one of this package.
   */
  site(): string | undefined {
    if (!this.detectDeadlocks) return undefined;
    const frame = String(new Error().stack).split("\n")[3] ?? "";
    return /([^/\\( ]+:\d+):\d+\)?$/.exec(frame)?.[1] ?? "";
  }
}
