/** Decides how the sleeps, receives and calls of a task end, from its inbox and the time. */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { MAX_LISTED_WAITS, NEVER, type Suspension } from "../record.ts";
import { type ChildOutcome, decodeItem, type Message, PATHS, type Step } from "./format.ts";
import type { StepLog } from "./step-log.ts";

/** How a wait ends. */
export interface Ending {
  /** When the event that ends it happened, in Unix milliseconds. */
  readonly at: number;
  readonly fields: Pick<Step, "state"> & Partial<Pick<Step, "value" | "message" | "error">>;
  readonly consumed: readonly ByteString[];
}

/**
 * Returns the waits that can end now, earliest event first. Each may win a race, after which the others are no longer
 * awaited. So a message is only taken by the first.
 * @param timedOutUpTo a receive may time out if it was due by then, because the inbox has been read since
 */
export function endingsOf<Wait extends { readonly step: Step }>(
  waits: readonly Wait[],
  log: StepLog,
  now: number,
  timedOutUpTo: number,
): readonly (readonly [Wait, Ending])[] {
  const firstMessages = waits.some(({ step }) => step.kind === "receive") ? firstMessagesIn(log) : null;
  const endings = waits
    .flatMap((wait) => {
      const { step } = wait;
      const ending =
        step.kind === "receive"
          ? endOfReceive(step, log, firstMessages?.get(PATHS.messages(step.name)), timedOutUpTo)
          : step.kind === "call"
            ? endOfCall(step, log)
            : endOfSleep(step, now);
      return ending === null ? [] : [[wait, ending] as const];
    })
    .sort(([a, first], [b, second]) => first.at - second.at || a.step.started - b.step.started);
  const laterReceive = endings.findIndex(([{ step }], at) => at > 0 && step.kind === "receive");
  return laterReceive < 0 ? endings : endings.slice(0, laterReceive);
}

export function suspensionFor(waits: readonly Step[]): Suspension {
  return {
    dueMs: waits.reduce((earliest, { dueAt = NEVER }) => Math.min(earliest, dueAt), NEVER),
    // Messages come first, because they are what an operator can act on.
    waits: waits
      .toSorted((a, b) => Number(b.kind === "receive") - Number(a.kind === "receive"))
      .slice(0, MAX_LISTED_WAITS)
      .map(({ kind, name, dueAt, child }) => ({ kind, name, ...(dueAt && { dueAt }), ...(child && { child }) })),
  };
}

/** Returns the path of the oldest message under each prefix. */
function firstMessagesIn(log: StepLog): ReadonlyMap<ByteString, ByteString> {
  const first = new Map<ByteString, ByteString>();
  for (const path of log.inboxPaths) {
    if (!path.startsWith(PATHS.allMessages)) continue;
    const prefix = path.slice(0, path.lastIndexOf("/") + 1);
    if (path < (first.get(prefix) ?? "\xff")) first.set(prefix, path);
  }
  return first;
}

function endOfSleep({ dueAt = NEVER }: Step, now: number): Ending | null {
  return dueAt <= now ? { at: dueAt, fields: { state: "done" }, consumed: [] } : null;
}

function endOfReceive(
  { dueAt = NEVER, startedAt, seen = 0 }: Step,
  log: StepLog,
  path: ByteString | undefined,
  timedOutUpTo: number,
): Ending | null {
  if (path !== undefined) {
    const { value, ...message } = decodeItem<Message>(path, log.data.get(path) ?? "");
    // A message that was already there when the wait began is in time, whatever its sender's clock says.
    if (message.sentAt <= dueAt || PATHS.numberOf(path) < seen) {
      const fields = { state: "done", value, message: { ...message, path } } as const;
      return { at: Math.min(dueAt, Math.max(startedAt, message.sentAt)), fields, consumed: [path] };
    }
  }
  return dueAt <= timedOutUpTo ? { at: dueAt, fields: { state: "timedOut", value: "null" }, consumed: [] } : null;
}

function endOfCall({ child }: Step, log: StepLog): Ending | null {
  const [path, resultPath] = [PATHS.outcome(child?.id ?? ""), PATHS.largeResult(child?.id ?? "")];
  if (!log.inboxPaths.has(path)) return null;
  const { at, error, value } = decodeItem<ChildOutcome>(path, log.data.get(path) ?? "");
  const consumed = log.data.has(resultPath) ? [path, resultPath] : [path];
  if (error !== undefined) return { at, fields: { state: "failed", error }, consumed };
  return { at, fields: { state: "done", value: value || (log.data.get(resultPath) ?? "") }, consumed };
}
