/** Stubs and derived types as a user of 0.2 writes them. `types.test.ts` only compiles this file. */
import type { DeadLetter, MessageQueue, Queue, QueueLength, Quorate, RetryPolicy, Sent, StepRetry } from "quorate";

declare const q: Quorate;
declare const queue: Queue<string>;

export async function readCurrentNames(): Promise<string[]> {
  const sent: Required<Sent> = await queue.send("a");
  const length: Required<QueueLength> = await queue.length();
  const ids = (await queue.sendAll(["a"])).map(({ messageId }) => messageId.trim());
  for await (const letter of queue.deadLetters.list())
    ids.push((letter satisfies Required<DeadLetter<string>>).messageId);
  // @ts-expect-error The ID is still a string.
  const wrong: number = (await queue.send("a")).messageId;
  return [sent.messageId, length.grouped.toFixed(), wrong.toFixed(), ...ids];
}

export const idOf = (sent: Awaited<ReturnType<Queue<string>["send"]>>): string => sent.messageId;
export const send: (value: string) => Promise<Required<Sent>> = queue.send.bind(queue);
export const neutral: MessageQueue<string> = queue;

export const fakeQueue: Pick<Queue<string>, "send" | "sendAll"> = {
  send: async (value) => ({ messageId: value, token: value, duplicate: false }),
  sendAll: async (values) => values.map((token) => ({ messageId: token, token, duplicate: false })),
};

const retry: RetryPolicy = { baseMs: 100, maxMs: 1_000 };
const complete: Required<RetryPolicy> = { baseMs: 100, factor: 2, maxMs: 1_000, mostMs: 1_000 };
export const withoutOlderName: Required<Omit<RetryPolicy, "mostMs">> = { baseMs: 100, factor: 2, maxMs: 1_000 };
export const stepRetry: StepRetry = { attempts: 3, maxMs: 1_000 };
export const longestMs: number = retry.maxMs ?? complete.maxMs;
queue.process(async () => {}, { retry });
// @ts-expect-error Options are still checked.
queue.process(async () => {}, { retry: { maxMS: 1_000 } });

const mail = q.tasks.type<{ to: string }, void>("mail");
void q.schedules.put("daily", { task: mail, everyMs: 1_000, input: { to: "a" } });
// @ts-expect-error The input must have the task's type.
void q.schedules.put("daily", { task: mail, everyMs: 1_000, input: { to: 1 } });
