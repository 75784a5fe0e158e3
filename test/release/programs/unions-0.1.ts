/** Calls on unions of task types and queues as a user of 0.1 writes them. `types.test.ts` only compiles this file. */
import type { Queue, TaskType } from "quorate";

declare const type: TaskType<number, string> | TaskType<string, string>;
type.work(async () => "stub");
type.work((input, task) => `${input.toString()} ${task.id}`);
type.work<Date>((_, { state }) => state?.toISOString() ?? "");
// @ts-expect-error The result is still checked.
type.work(() => 1);

declare const queue: Queue<{ to: string }> | Queue<{ phone: string }>;
export async function inspect(): Promise<unknown[]> {
  const value = { to: "a", phone: "1" };
  const seen: unknown[] = [(await queue.send(value)).token, await queue.sendAll([value]), (await queue.length()).ready];
  for await (const letter of queue.deadLetters.list()) seen.push(letter.value);
  return seen;
}
