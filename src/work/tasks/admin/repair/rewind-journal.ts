/**
 * Applies a rewind that takes several transactions, while its task is locked (`../../format/rewind-transitions.ts`).
 *
 *     lock ─▶ staging: write the pages ─commit─▶ applying: apply and delete each page ─▶ unlock
 *
 * No step and no child changes before the commit, so any client may give up a rewind that is staging. After the commit, any
 * number of clients and workers may apply it.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../../client/kv/multi-read.ts";
import { comparison } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { unlock } from "../../format/rewind-transitions.ts";
import {
  decodeLock,
  decodePage,
  encodeJournal,
  encodeLock,
  JOURNAL,
  lockOp,
  type RewindWork,
  stepOps,
} from "../../format/steps/rewind-format.ts";
import { commit, readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { cancelChildren } from "../changes/cancel.ts";

/** A rewind whose lock has not been written for this long counts as abandoned. */
export const REWIND_GRACE_MS = 3_000;

/** Writes the pages, and commits them together with the rewind's ID, unless another client gives the rewind up first. */
export async function stageRewind(
  typeContext: TaskTypeContext,
  { id, idPath, token }: { readonly id: string; readonly idPath: ByteString; readonly token: ByteString },
  work: RewindWork,
  ctx: OperationContext,
): Promise<void> {
  const { keys } = typeContext;
  const compare = [comparison(keys.rewinding(id), { value: encodeLock({ phase: "staging", token }) })];
  const pages = encodeJournal(work);
  for (const page of pages) {
    const isLast = page === pages.at(-1);
    const success = [
      ...stepOps(keys.steps(id), isLast ? [page, [idPath, token]] : [page]),
      lockOp(keys, id, { phase: isLast ? "applying" : "staging", token }),
    ];
    if (!(await commit(typeContext, [{ compare, success, wakeKeys: [] }], ctx))) return;
  }
}

/**
 * Applies the rest of a committed rewind, and unlocks the task.
 * @param abandoned the lock as the caller has seen it. A rewind that is staging is given up only if that is unchanged.
 */
export async function completeRewind(
  typeContext: TaskTypeContext,
  id: string,
  abandoned: Pick<KeyValue, "modRevision">,
  ctx: OperationContext,
): Promise<void> {
  const { store, keys } = typeContext;
  const [root, key] = [keys.steps(id), keys.rewinding(id)];
  for (;;) {
    const found = await readKeys(store, [key, getPrefixOp(root + JOURNAL, { limit: 1, maxCount: 0 })], ctx);
    const [kv, page] = found.values();
    if (kv?.key !== key) return;
    const lock = decodeLock(kv);
    if (lock.phase === "staging" && kv.modRevision !== abandoned.modRevision) return;
    const unchanged = { compare: [comparison(key, { modRevision: kv.modRevision })], success: [], wakeKeys: [] };
    if (lock.phase === "applying" && page !== undefined) {
      const { writes, children } = decodePage(page);
      await cancelChildren(typeContext, children, ctx);
      const success = [...stepOps(root, [...writes, [page.key.slice(root.length), null]]), lockOp(keys, id, lock)];
      await commit(typeContext, [{ ...unchanged, success }], ctx);
    } else {
      const [task] = await readTasks(typeContext, [id], true, ctx);
      if (task?.record.state !== "open") return;
      const change = unlock(typeContext, { ...task, record: task.record }, lock, store.clock.wallClock());
      if (await commit(typeContext, [unchanged, change], ctx)) return;
    }
  }
}
