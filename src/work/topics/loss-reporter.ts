/** Tells a topic consumer about the retention losses of the partitions that it owns. */

import { comparison, deleteOp } from "../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import type { Claim } from "../queue/store/claim.ts";
import type { GroupLayout } from "./layout.ts";
import { formatOffset } from "./offset.ts";
import { decodeLoss } from "./retention-loss.ts";

/** Describes messages that retention deleted before a consumer group processed them. */
export interface TopicLoss {
  readonly partition: number;
  /** Upper bound on the number of lost messages. */
  readonly count: number;
  /** Offset of the last lost message. */
  readonly offset: string;
}

export class LossReporter {
  readonly #group: GroupLayout;
  readonly #onLoss: (loss: TopicLoss) => void;
  /**
   * The count already reported for each partition's loss record. A record can remain visible for a while after its
   * deletion.
   */
  readonly #reportedLosses = new Map<ByteString, { readonly createRevision: number; readonly count: number }>();

  constructor(group: GroupLayout, onLoss: (loss: TopicLoss) => void) {
    this.#group = group;
    this.#onLoss = onLoss;
  }

  /** Reports a retention loss and then deletes its record, so that each loss is reported at least once. */
  async report(kv: KeyValue, owned: ReadonlyMap<number, { readonly claim: Claim }>): Promise<void> {
    const partition = Number.parseInt(kv.key.slice(this.#group.allLost.length), 16);
    const run = owned.get(partition);
    if (run === undefined || !run.claim.held) return;
    const { count, upTo } = decodeLoss(kv.value);
    const last = this.#reportedLosses.get(kv.key);
    const reported = last?.createRevision === kv.createRevision ? last.count : 0;
    if (count > reported) {
      this.#reportedLosses.set(kv.key, { createRevision: kv.createRevision, count });
      this.#onLoss({ partition, count: count - reported, offset: formatOffset(partition, upTo) });
    }
    const request = {
      compare: [comparison(kv.key, { modRevision: kv.modRevision })],
      success: [deleteOp(kv.key)],
      failure: [],
    };
    await run.claim.write({ request });
  }
}
