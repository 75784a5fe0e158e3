/** Moves the backoffs of a task's steps. Only their due times change, so they keep their keys, failures and errors. */

import { comparison, putOp } from "../../../client/kv/requests.ts";
import type { ByteString, Compare, RequestOp } from "../../../shared/wire/kv.ts";
import type { MovedBackoffs } from "./events.ts";
import { encodeItem, PATHS, type Step, type StepData, stepsIn } from "./steps/step-format.ts";
import { MAX_LISTED_WAITS, NEVER, type OpenRecord } from "./task/record.ts";

const STEPS_PER_PAGE = 64;
/** Leaves space for the task's message and record. */
const BYTES_PER_PAGE = 400_000;

/** The part of the steps that one transaction moves. */
export interface BackoffPage {
  readonly compare: Compare[];
  readonly success: RequestOp[];
}

/**
 * Whether `reschedule()` has ended the step's backoff. It is then due before its own start, which has passed for the
 * workers of every release, whatever the caller's clock says.
 */
export function isBackoffEnded({ kind, dueAt = NEVER, startedAt }: Step): boolean {
  return kind === "step" && dueAt < startedAt;
}

/**
 * Returns no page if no step is backing off.
 * @param root the prefix of the keys in `data`
 */
export function backoffPages(
  root: ByteString,
  { waits }: OpenRecord,
  data: StepData,
  { delayMs, now }: { readonly delayMs: number; readonly now: number },
): BackoffPage[] {
  // The loser of a race is still stored as waiting.
  const isAwaited = (step: Step): boolean =>
    waits === undefined ||
    waits.length === MAX_LISTED_WAITS ||
    waits.some(({ kind, name }) => kind === "step" && name === step.name);
  const pages: BackoffPage[] = [];
  let bytes = 0;
  for (const step of stepsIn(data, { skipsDamaged: true })) {
    if (step.kind !== "step" || step.state !== "waiting" || step.dueAt === undefined || !isAwaited(step)) continue;
    const path = PATHS.step(step);
    const [key, value] = [root + path, data.get(path) ?? ""];
    const size = 2 * (key.length + value.length);
    let page = pages.at(-1);
    if (page === undefined || page.success.length === STEPS_PER_PAGE || bytes + size > BYTES_PER_PAGE) {
      page = { compare: [], success: [] };
      pages.push(page);
      bytes = 0;
    }
    bytes += size;
    const dueAt = delayMs > 0 ? now + delayMs : Math.min(now, step.startedAt - 1);
    // A worker may claim the task, store the step and crash, which changes none of the task's other keys.
    page.compare.push(comparison(key, { value }));
    page.success.push(putOp(key, encodeItem({ ...step, dueAt })));
  }
  return pages;
}

/** Returns the record of a suspended task after its steps have moved. */
export function withBackoffs(record: OpenRecord, { dueAt, hasDeadline }: MovedBackoffs): OpenRecord {
  const waits = (record.waits ?? []).map((wait) => (wait.kind === "step" ? { ...wait, dueAt } : wait));
  // Only a worker knows the deadline and the unlisted waits. It suspends the task again if it has resumed too early.
  const latest = hasDeadline || waits.length === MAX_LISTED_WAITS ? (record.dueMs ?? NEVER) : NEVER;
  return { ...record, waits, dueMs: Math.min(dueAt, latest, ...waits.map((wait) => wait.dueAt ?? NEVER)) };
}
