/** Batch handlers on unions as a user of 0.3 writes them. `types.test.ts` only compiles this file. */
import type { BatchTask, Delivery, Queue, TaskType, TopicGroup } from "quorate";

declare const type: TaskType<number, string> | TaskType<string, string>;
declare const queue: Queue<number> | Queue<string>;
declare const group: TopicGroup<number> | TopicGroup<string>;
type.work((input, task) => task.step("send", ({ key }) => key + input.toString()));
type.workBatch((tasks, { signal }) => tasks.map(({ input }) => `${input.toString()} ${signal.aborted}`));
queue.processBatch((messages) => messages.map(({ value }) => value.toString()), { size: 2 });
group.processBatch((messages) => messages.map(({ value }) => value.toString()));

declare const mail: TaskType<number, string>;
declare const numbers: Queue<number>;
// @ts-expect-error The input of a single type is still checked.
mail.work((input: string) => input);
// @ts-expect-error So is an input without an annotation.
mail.work((input) => input.missing);
// @ts-expect-error So are the inputs of a batch.
mail.workBatch((_: readonly BatchTask<string>[]) => undefined);
// @ts-expect-error So are the values of messages.
numbers.processBatch((_: readonly Delivery<string>[]) => undefined);
export const widened: Queue<unknown> = numbers;
export const members: Pick<Queue<unknown>, "send" | "sendAll" | "deadLetters" | "processBatch"> = numbers;
export const sender: { send(value: number): Promise<{ messageId: string }> } = numbers;
