/** Answers whether a parent still waits for a child. Cancellations, retries and confirmations all ask here. */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { prefixRange } from "../../../client/kv/requests.ts";
import { scanValues } from "../../../client/kv/value-scan.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { keysOf } from "../format/child-outcome.ts";
import { decodeItem, idempotencyKey, PATHS, type Step } from "../format/steps/step-format.ts";
import { cancels, decodeRecord } from "../format/task/format.ts";
import type { TaskReference } from "../format/task/record.ts";
import { stepsOf } from "../store/steps/idle-runs.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

/** A parent, as one child sees it. `cancelled` includes a requested cancellation, and `movedOn` means that it has no call of the child. */
export type Parent =
  | { readonly state: "missing" | "done" | "cancelled" | "movedOn" }
  | { readonly state: "failed"; readonly history: KeyValue | undefined }
  | { readonly state: "calling"; readonly call: Step; readonly hasOutcome: boolean };

export async function readParent(
  store: Store,
  parent: TaskReference,
  child: string,
  ctx: OperationContext,
): Promise<Parent> {
  const keys = keysOf(parent);
  const steps = [PATHS.callOf(child), PATHS.outcome(child)].map((path) => keys.steps(parent.id) + path);
  const wanted = [keys.record(parent.id), keys.history("failed", parent.id), keys.cancellation(parent.id), ...steps];
  const found = await readKeys(store, wanted, ctx);
  const [stored, history, cancellation, step, outcome] = wanted.map((key) => found.get(key));
  if (stored === undefined) return { state: "missing" };
  const record = decodeRecord(stored.key, stored.value);
  if (record.state === "failed") return { state: "failed", history };
  if (record.state !== "open") return { state: record.state };
  if (cancels(cancellation?.value, record.messageId)) return { state: "cancelled" };
  const call = step && decodeItem<Step>(step.key, step.value);
  if (call?.child?.id !== child || call.state === "reset") return { state: "movedOn" };
  return { state: "calling", call, hasOutcome: outcome !== undefined };
}

/** Returns the parent's open call or spawn of the child, unless all of its open calls have lost a race. */
export async function awaitedCall(
  store: Store,
  parent: TaskReference,
  child: string,
  ctx: OperationContext,
): Promise<Step | undefined> {
  const [found, keys] = [await readParent(store, parent, child, ctx), keysOf(parent)];
  if (found.state !== "calling" || found.call.state !== "waiting") return undefined;
  const { call } = found;
  if (call.isSpawned || (await readKeys(store, [keys.steps(parent.id) + PATHS.lostCalls], ctx)).size === 0) return call;
  // The marker says nothing of the calls that have followed it.
  return (await hasOpenCall({ store, keys }, parent.id, ctx)) ? call : undefined;
}

/** Whether a workflow has called a child or a group, and has not stored the outcome. Neither a spawn nor the loser of a race counts. */
export async function hasOpenCall(
  { store, keys }: Pick<TaskTypeContext, "store" | "keys">,
  id: string,
  ctx: OperationContext,
): Promise<boolean> {
  const root = keys.steps(id);
  const calls: Pick<Step, "name" | "started">[] = [];
  // Only the step that is named after it tells a legacy spawn from a call. These are the calls without such a step.
  const unpaired = new Map<string, number>();
  const count = (name: string, change: number): unknown => unpaired.set(name, (unpaired.get(name) ?? 0) + change);
  const positions = new Map<string, number>();
  for await (const { kvs } of scanValues(store, prefixRange(root + PATHS.steps), {}, () => ctx.callOptions())) {
    for (const step of stepsOf(root, kvs)) {
      const { kind, name, state, started, isSpawned } = step;
      if (kind === "step") count(name, -1);
      if (kind !== "call") continue;
      count(`spawn: ${name}`, 1);
      positions.set(idempotencyKey(step), started);
      if (state === "waiting" && isSpawned !== true) calls.push({ name, started });
    }
  }
  const open = calls.filter(({ name }) => (unpaired.get(`spawn: ${name}`) ?? 0) > 0);
  if (open.length === 0) return false;
  const [marker] = (await readKeys(store, [root + PATHS.lostCalls], ctx)).values();
  const lostThrough = positions.get(marker?.value ?? "") ?? 0;
  return open.some(({ started }) => started > lostThrough);
}
