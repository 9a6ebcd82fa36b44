import { createInterface } from "node:readline";

const input = createInterface({ input: process.stdin });
const answers = input[Symbol.asyncIterator]();

/** Stands for the work of a real program: prints the task, reads a line, and throws that line unless it is empty. */
export async function work(task: string, signal?: AbortSignal): Promise<void> {
  console.log(task);
  const answer = await new Promise<IteratorResult<string>>((resolve, reject) => {
    signal?.addEventListener("abort", () => reject(new Error("interrupted", { cause: signal.reason })));
    answers.next().then(resolve, reject);
  });
  if (!answer.done && answer.value !== "") throw new Error(answer.value);
  signal?.throwIfAborted();
}

/** Stops reading, so that the process can end. */
export function closeInput(): void {
  input.close();
}
