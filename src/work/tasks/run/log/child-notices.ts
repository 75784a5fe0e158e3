/**
 * Deletes the notices of a running parent's children. One that is never suspended would otherwise collect a notice for each
 * child, in the store and in every worker.
 *
 * A deletion with each outcome would make every worker on PostgreSQL read the log for each write of a fan-out. It would also
 * look like a suspension to them (`../../worker/services/resumer.ts`).
 */

import { comparison, deletePrefixOp, prefixEnd } from "../../../../client/kv/requests.ts";
import type { RequestOp } from "../../../../shared/wire/kv.ts";
import { PATHS, type StepWrites } from "../../format/steps/step-format.ts";

const OUTCOMES_PER_DELETION = 64;

export class ChildNotices {
  readonly #prefix: string;
  /** The outcomes that were taken since the last deletion. */
  #taken = 0;

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  /** Returns what to commit with `writes`. A notice after the holder's last read prevents the deletion, until the next one. */
  deletionsFor(writes: StepWrites, seenRevision: number): RequestOp[] {
    for (const [path, value] of writes) if (value === null && path.startsWith(PATHS.outcomes)) this.#taken++;
    if (this.#taken < OUTCOMES_PER_DELETION) return [];
    this.#taken = 0;
    const compare = [comparison(this.#prefix, { modRevision: seenRevision + 1 }, "<", prefixEnd(this.#prefix))];
    return [{ type: "txn", request: { compare, success: [deletePrefixOp(this.#prefix)], failure: [] } }];
  }
}
