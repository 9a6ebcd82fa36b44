// Lets a test see which jobs are prefetched. A stall of the host can requeue a batch at any time, so no test can predict that.

import { Batch } from "../dist/batch.js";

const batches = new WeakMap();
const { deliver } = Batch.prototype;

Batch.prototype.deliver = function (slot) {
  const delivered = deliver.call(this, slot);
  batches.set(delivered.job, this);
  return delivered;
};

/** Returns the batch of a prefetched job. */
export function batchOf(job) {
  return batches.get(job);
}

/** Returns a callback that passes one job to `act`: the first that has an earlier job and several waiting ones in its batch. */
export function midBatch(act, others = () => {}) {
  let previous, acted;
  return (job) => {
    const batch = batchOf(job);
    const chosen = !acted && batch?.waiting > 2 && batch === previous;
    previous = batch;
    acted ||= chosen;
    return chosen ? act(job) : others(job);
  };
}

export function spin(ms) {
  for (const end = performance.now() + ms; performance.now() < end; );
}
