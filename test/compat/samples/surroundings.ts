// The names that the TypeScript samples in the manual of the previous release leave undefined.

const stopper = new AbortController();
let linesLeft = Infinity;

export const stop = stopper.signal;
export const source = "data:application/json,21";

/** Aborts `stop` after this many calls of `show`. The sample may then reject with the signal's reason. */
export function stopAfter(lines: number): void {
  linesLeft = lines;
  process.on("uncaughtException", (error) => {
    if (error !== stop.reason) throw error;
  });
}

export function show(...values: unknown[]): void {
  console.log(...values);
  if (--linesLeft === 0) stopper.abort();
}

/** A stand-in for a pg client. It prints each statement's verb and values, and accepts every fencing token. */
export const db = {
  async query(statement: string, values: unknown[] = []): Promise<{ rows: { total: number; token: unknown }[] }> {
    console.log(statement.split(" ")[0], ...values);
    return { rows: [{ total: 100, token: values[1] }] };
  },
};

export const billing = {
  nextNumber: () => 7,
  printInvoice: (number: number, slot: number) => console.log("printed", number, slot),
};

export function computeForAMinute(data: unknown): number {
  return 2 * Number(data);
}

export async function publish(report: number, token: bigint): Promise<void> {
  console.log("published", report, token);
}

export function transfer(token: bigint): void {
  console.log("transferred", token);
}

export function train(slots: readonly (number | undefined)[], signal: AbortSignal): void {
  signal.throwIfAborted();
  console.log("trained", ...slots);
}

export async function loadRates(signal: AbortSignal, token?: bigint): Promise<Record<string, number>> {
  signal.throwIfAborted();
  if (token) console.log("loaded", token);
  return { USD: 2 };
}

export function schedule(signal: AbortSignal, token: bigint): void {
  signal.throwIfAborted();
  console.log("scheduled", token);
}

export async function send(mail: { to: string }, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  show("sent", mail.to);
}
