import { createInterface } from "node:readline";

const input = createInterface({ input: process.stdin });
const answers = input[Symbol.asyncIterator]();

/** Stands for the work of a real program: prints the task, reads a line, and throws that line unless it is empty. */
export async function work(task: string, signal?: AbortSignal): Promise<void> {
  console.log(task);
  const answer = await answers.next();
  if (!answer.done && answer.value !== "") throw new Error(answer.value);
  signal?.throwIfAborted();
}

/** Stops reading, so that the process can end. */
export function closeInput(): void {
  input.close();
}
