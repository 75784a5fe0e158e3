import type { Results } from "../../../client/kv/multi-read.ts";
import type { RequestOp } from "../../../shared/wire/kv.ts";

/** Reads that a task worker adds to one scan or poll of its consumer, in place of a watch. */
export interface Sample {
  readonly reads: readonly RequestOp[];
  /** The consumer claims nothing until the result has resolved. It never rejects. */
  observe(results: Results<readonly RequestOp[]>): Promise<void> | undefined;
}

export type Sampler = () => Sample | undefined;
