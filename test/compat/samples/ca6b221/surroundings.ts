// What the TypeScript samples of release 0.2.0's manual take for granted.

import { setTimeout as sleep } from "node:timers/promises";

export const source = "data:application/json,21";

export const db = {
  async query(_statement: string, values: string[]): Promise<{ rowCount: number }> {
    console.log("updated", ...values);
    return { rowCount: 1 };
  },
};

export function computeForAMinute(data: unknown): number {
  return 2 * Number(data);
}

export async function publish(report: number, token: bigint): Promise<void> {
  console.log("published", report, token);
}

export function pay(order: number, token: bigint, signal: AbortSignal): void {
  signal.throwIfAborted();
  console.log("paid", order, token);
}

export function train(slot: number | undefined, signal: AbortSignal): void {
  signal.throwIfAborted();
  console.log("trained", slot);
}

/** Ends the program at the job for "last", because the sample would then wait a minute for its delayed job. */
export async function send(mail: { to: string }, signal: AbortSignal): Promise<void> {
  signal.throwIfAborted();
  console.log("sent", mail.to);
  if (mail.to === "last") process.exit();
}

/** Revokes the next leader of the election "scheduler", which leads until then. */
export async function revokeLeader(): Promise<void> {
  const api = `http://${process.env.COORD_ENDPOINTS}/v1/`;
  for (;;) {
    await sleep(200);
    const { leader } = (await (await fetch(`${api}elections:leader?name=scheduler`)).json()) as { leader?: { session_id: string } };
    if (!leader) continue;
    const body = JSON.stringify({ session_id: leader.session_id });
    await fetch(`${api}sessions:revoke`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    return;
  }
}
