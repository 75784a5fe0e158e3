/** Stubs and derived types as a user of 0.1 writes them. `types.test.ts` only compiles this file. */
import type {
  DeadLetter,
  DeadLetters,
  Queue,
  QueueLength,
  Quorate,
  RetryPolicy,
  ScheduleOptions,
  Schedules,
  Sent,
  StepRetry,
} from "quorate";

declare const q: Quorate;
declare const queue: Queue<string>;
declare const letter: DeadLetter<string>;
/** Has the signature of `mockResolvedValue` in Jest and Vitest. */
declare function resolveWith<F extends (...args: never[]) => unknown>(stubbed: F, value: Awaited<ReturnType<F>>): void;

const sent: Sent = { token: "t", duplicate: false };
const length: QueueLength = { ready: 0, inLines: 0, delayed: 0, held: 0, dead: 0 };

export const fakeQueue: Pick<Queue<string>, "send" | "sendAll" | "length"> = {
  send: async (value, options) => ({ token: options?.id ?? value.trim(), duplicate: false }),
  sendAll: async (values) => values.map((token) => ({ token, duplicate: false })),
  length: async () => length,
};

export class RecordingQueue implements Pick<Queue<string>, "send" | "sendAll"> {
  async send(): Promise<Sent> {
    return sent;
  }
  async sendAll(): Promise<readonly Sent[]> {
    return [sent];
  }
}

queue.send = async () => sent;
resolveWith(fakeQueue.send, { token: "t", duplicate: false });
resolveWith(fakeQueue.sendAll, [sent]);
resolveWith(fakeQueue.length, length);
// @ts-expect-error A stub is still checked.
queue.send = async () => ({ token: 1, duplicate: false });

export const fakeDeadLetters: Pick<DeadLetters<string>, "list"> = {
  async *list() {
    yield letter;
  },
};

export const annotatedPut: Schedules["put"] = async (_name: string, options: ScheduleOptions) => options.task.length;
export const contextualPut: Schedules["put"] = async (name) => name.length;

const retry: Required<RetryPolicy> = { baseMs: 100, factor: 2, mostMs: 1_000 };
export const stepRetry: Required<StepRetry> = { ...retry, attempts: 3 };
queue.process(async () => {}, { retry });
q.tasks.define("mail", async () => {}, { retry });

interface OwnPolicy {
  readonly baseMs: number;
}
declare const own: OwnPolicy;
export const fromInterface: RetryPolicy = own;

export interface NamedPolicy extends RetryPolicy {
  readonly name: string;
}

export class FixedPolicy implements RetryPolicy {
  readonly factor = 1;
}
