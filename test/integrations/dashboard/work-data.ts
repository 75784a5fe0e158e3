/** Creates failed tasks and dead letters for the dashboard to show. */
import assert from "node:assert/strict";
import type { Quorate } from "../../../src/index.ts";

interface Receiver extends AsyncDisposable {
  receive(): Promise<readonly { reject(reason: string): Promise<void> }[]>;
}

/** Dead-letters `count` messages, then closes the consumer. */
export async function rejectMessages(receiver: Receiver, count: number, reason: string): Promise<void> {
  await using consumer = receiver;
  for (let rejected = 0; rejected < count;) {
    const messages = await consumer.receive();
    await Promise.all(messages.map((message) => message.reject(reason)));
    rejected += messages.length;
  }
}

/** Fails a task for each ID. `text` is in its input, its error and the error's cause. */
export async function failTasks(q: Quorate, type: string, ids: readonly string[], text: string): Promise<void> {
  function chargeCard(): never {
    throw new Error(`charge failed: ${text}`, { cause: new RangeError(`gateway: ${text}`) });
  }
  const definition = q.tasks.define<unknown, never>(type, chargeCard, { attempts: 1 });
  await using _worker = definition.start({ concurrency: 4 }).on("failed", () => undefined);
  for (const task of await definition.submitAll(ids.map((id) => ({ id, input: { text } }))))
    await assert.rejects(task.result(), { code: "TASK_FAILED" });
}
