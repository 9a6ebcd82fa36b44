import { createInterface } from "node:readline";

const input = createInterface({ input: process.stdin });
const answers = input[Symbol.asyncIterator]();

/** Simulates real work: prints the task and reads a line. A non-empty line is thrown as an error. */
export async function work(task: string, signal?: AbortSignal): Promise<void> {
  console.log(task);
  const answer = await new Promise<IteratorResult<string>>((resolve, reject) => {
    signal?.addEventListener("abort", () => reject(new Error("interrupted", { cause: signal.reason })));
    answers.next().then(resolve, reject);
  });
  if (!answer.done && answer.value !== "") throw new Error(answer.value);
  signal?.throwIfAborted();
}

/** Stops reading input so that the process can exit. */
export function closeInput(): void {
  input.close();
}
