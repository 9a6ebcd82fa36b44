// Hides prefetching from the program's own calls on a queue (rule K35).

import { briefly } from "./waiting.js";

/** What the program's calls need from a worker's Prefetcher. */
export interface Prefetching {
  /** The batches' requests that are in flight. */
  readonly requests: Promise<unknown>[];
  /** The number of prefetched jobs that are running. */
  readonly running: number;
  /** Whether the cluster's count of the prefetched jobs may differ from `running`. */
  readonly busy: boolean;
  /** Requeues the jobs that have not started, and then continues as after a slow job, in case each job makes such a call. */
  giveWay(): Promise<void> | undefined;
}

/** The prefetchers of one client's workers. Their waits are brief, because during an outage the call itself reports the error. */
export class Prefetchers {
  /** The name of each one's queue. */
  readonly queues = new Map<Prefetching, string>();

  /** Waits until the cluster has the outcomes of a queue's finished jobs. It returns undefined if there is nothing to wait for. */
  flush(queue: string): Promise<void> | undefined {
    return awaitAll(this.#of(queue).flatMap((each) => each.requests));
  }

  /** Like `flush`, but also requeues the jobs that have not started. */
  recall(queue: string): Promise<void> | undefined {
    return awaitAll(this.#of(queue).flatMap((each) => [each.giveWay(), ...each.requests]));
  }

  /** Returns the number of a queue's prefetched jobs that are running. */
  running(queue: string): number {
    return this.#of(queue).reduce((sum, each) => sum + each.running, 0);
  }

  /** Reports whether the cluster's count of this client's prefetched jobs may differ from `running`. */
  isBusy(queue: string): boolean {
    return this.#of(queue).some((each) => each.busy);
  }

  #of(queue: string): Prefetching[] {
    return [...this.queues.keys().filter((each) => this.queues.get(each) === queue)];
  }
}

function awaitAll(work: (Promise<unknown> | undefined)[]): Promise<void> | undefined {
  const pending = work.filter((each) => each !== undefined);
  return pending.length > 0 ? briefly(Promise.all(pending)) : undefined;
}
