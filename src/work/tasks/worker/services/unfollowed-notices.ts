/** Deletes the keys of `whenEnded` once neither the type's settings nor any of its workers has had the option for a while. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp } from "../../../../client/kv/multi-read.ts";
import { comparison, getOp, prefixEnd } from "../../../../client/kv/requests.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { unfollowOps } from "../../format/notice-writes.ts";
import { ENDINGS, type Ending } from "../../format/task/ending-notice.ts";
import { CheckLoop } from "../../store/check-loop.ts";
import { decodeSettings } from "../../store/options/type-settings.ts";
import { storedFollower, type WhenEnded } from "../../store/options/when-ended.ts";
import type { Service } from "../../store/service.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { workerSettingsOf } from "../../store/worker-settings.ts";

/** The option must be absent at two checks in a row, so that the notices outlast a deploy whose new workers restart. */
const CHECK_MS = 600_000;

/** It does nothing until the type has `TaskKeys.endingMarker`. */
export function dropUnfollowed(typeContext: TaskTypeContext, own: WhenEnded = {}): Service {
  const { store, keys, layout, settings, type } = typeContext;
  let unused: readonly Ending[] = [];

  const check = async (_: string, ctx: OperationContext): Promise<boolean> => {
    const reads = {
      workers: getPrefixOp(layout.registrations),
      cursors: ENDINGS.map((ending) => getOp(keys.endingCursor(ending), { countOnly: true })),
      notices: ENDINGS.map((ending) => getPrefixOp(keys.endingNotices(ending), { countOnly: true })),
    };
    const { workers, cursors, notices } = await settings.readWithRecord(reads, ctx);
    const all = [decodeSettings(settings.record?.value), ...workers.kvs.map((kv) => workerSettingsOf(kv).settings)];
    const isUsed = (ending: Ending): boolean =>
      own[ending] !== undefined || all.some((each) => each === null || storedFollower(each, ending) !== undefined);
    const dropped = unused.filter((ending) => !isUsed(ending));
    unused = ENDINGS.filter((ending) => !isUsed(ending));
    const countOf = (counts: typeof notices): number =>
      dropped.reduce((sum, ending) => sum + (counts[ENDINGS.indexOf(ending)]?.count ?? 0), 0);
    const isWhole = dropped.length === ENDINGS.length;
    if (!isWhole && countOf(cursors) + countOf(notices) === 0) return false;
    const success = unfollowOps(keys, dropped);
    const newest = workers.kvs.reduce((most, { createRevision }) => Math.max(most, createRevision), 0);
    const compare = [
      comparison(layout.registrations, { createRevision: newest + 1 }, "<", prefixEnd(layout.registrations)),
    ];
    const { succeeded } = await store.txn({ compare, success, failure: [] }, ctx.callOptions());
    if (succeeded && countOf(notices) > 0) {
      const subject = `task ${JSON.stringify(type)}: no worker has had whenEnded.${dropped.join(" or whenEnded.")} for 10 minutes`;
      const message = `${subject}, so ${countOf(notices)} of its ended tasks get no follower; find them with list(), and remove the option from all clients`;
      logOf(store.clock).warnOnce(message, "QUORATE_WHEN_ENDED", subject, { taskType: type });
    }
    return false;
  };

  const loop = new CheckLoop(typeContext, "delete the notices of a removed whenEnded", check, { isBackground: true });
  return {
    onEvent(_signal, kv, exists): void {
      if (kv.key !== keys.endingMarker || exists === loop.isScheduled) return;
      loop.unschedule();
      unused = [];
      if (exists && ENDINGS.some((ending) => own[ending] === undefined))
        loop.every(CHECK_MS, () => true, { unchangedMs: 2 * CHECK_MS });
    },
    close: () => loop.close(),
  };
}
