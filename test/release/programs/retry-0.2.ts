/** Types that a user of 0.2 derives from the retry policies. `types.test.ts` only compiles this file. */
import type { Queue, RetryPolicy, StepRetry } from "quorate";

declare const queue: Queue<string>;
declare const policy: RetryPolicy;

type Backoff = Pick<RetryPolicy, "baseMs" | "maxMs">;
const backoffs: Backoff[] = [{}, { baseMs: 1 }, { maxMs: 2 }, { baseMs: 1, maxMs: 2 }, policy];
for (const retry of backoffs) queue.process(async () => {}, { retry });

const complete: Required<Backoff> = { baseMs: 1, maxMs: 2 };
export const plain: { baseMs: number; maxMs: number } = complete;
export const limited: Pick<StepRetry, "attempts" | "maxMs"> = { attempts: 3 };
export const partial: Partial<RetryPolicy> = { maxMs: 2 };
export const longestMs: RetryPolicy["maxMs"] = { ...policy }.maxMs;

export interface Bounded extends RetryPolicy {
  readonly maxMs: number;
}
