/**
 * Acts on notices: the control keys that announce a message or a child's outcome. Each worker has one resumer, and the
 * transaction lets only one succeed.
 *
 *     the task is   suspended ─▶ resume it, if it waits for what has arrived
 *                   running ───▶ leave the notice: its holder reads the mailbox, and cannot suspend past a notice
 *                   waiting ───▶ delete the notice, because its next holder reads the mailbox
 *                   finished ──▶ delete what has arrived, report the messages, and keep a failed task's outcomes
 *
 * A worker does not read a task that it runs. If it finds one claimed, it reads it again only after `HELD_MS`, or once the
 * task's oldest notice is deleted. A suspension does that, in every release, if its worker has seen any notice.
 *
 * It also completes a cancellation whose client or holder has stopped, and deletes the steps of a retry that was abandoned.
 * It completes or gives up an abandoned rewind.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { comparison, deletePrefixOp, isAbsent, rangeRequest } from "../../../../client/kv/requests.ts";
import type { Scheduled } from "../../../../environment.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import type { FleetView } from "../../../queue/fleet/fleet-view.ts";
import { commitShared } from "../../../storage/shared-commits.ts";
import { completeCancellations } from "../../admin/changes/cancel.ts";
import { completeRewind, REWIND_GRACE_MS } from "../../admin/repair/rewind-journal.ts";
import { keysOf } from "../../format/child-outcome.ts";
import type { Change } from "../../format/events.ts";
import { absentTask, type StoredTask } from "../../format/stage.ts";
import { discardRestoredOp } from "../../format/steps/kept-checkpoint.ts";
import { discardOps, lateMessagesOp } from "../../format/steps/step-archive.ts";
import type { Signal } from "../../format/task/keys.ts";
import { MAX_LISTED_WAITS, type OpenRecord } from "../../format/task/record.ts";
import { CheckLoop } from "../../store/check-loop.ts";
import type { Section, Service } from "../../store/service.ts";
import { arrivalTime, awaitedNotices, type StoredNotice, wakingNotice } from "../../store/steps/current-waits.ts";
import { keepLateOutcomes } from "../../store/steps/late-outcomes.ts";
import { readLateMessages, warnUnreceived } from "../../store/steps/unreceived.ts";
import { changeOf, commit, readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** How long these are left to the client that has begun them. */
const CANCELLATION_GRACE_MS = 2_000;
const MAX_CANCELLATION_GRACE_MS = 60_000;
const RETRY_GRACE_MS = 60_000;
const RECHECK_MS = 30_000;
/** Also the longest delay of a resumption, if a holder has suspended its task without having seen a notice, and then stopped. */
const HELD_MS = 500;

interface Notice extends StoredNotice {
  readonly modRevision: number;
  /** How long it was last left to another client. */
  graceMs: number;
  /** Null once this worker may act on it. */
  timer: Scheduled | null;
}

/** A task that was found claimed. */
interface SeenClaim {
  /** Its oldest notice at that time. */
  readonly witness: StoredNotice;
  readonly timer: Scheduled;
  hasSkippedCheck: boolean;
}

export class Resumer implements Service {
  readonly section: Section = "notices";
  readonly #typeContext: TaskTypeContext;
  readonly #fleet: FleetView;
  readonly #isRunning: (id: string) => boolean;
  readonly #loop: CheckLoop;
  /** Each task's notices and cancellation request, by key. It lags behind the store, and is partial during a scan. */
  readonly #notices = new Map<string, Map<ByteString, Notice>>();
  readonly #laterChecks = new Map<string, Scheduled>();
  readonly #seenClaims = new Map<string, SeenClaim>();

  /** @param isRunning whether this worker runs the task's handler, and will call `onReleased` */
  constructor(typeContext: TaskTypeContext, fleet: FleetView, isRunning: (id: string) => boolean) {
    this.#isRunning = isRunning;
    this.#typeContext = typeContext;
    this.#fleet = fleet;
    this.#loop = new CheckLoop(typeContext, "resume suspended tasks", (id, ctx) => this.#check(id, ctx));
  }

  onEvent(signal: Signal, { key, createRevision, modRevision }: KeyValue, exists: boolean): void {
    if (signal.type !== "notice" && signal.type !== "cancellation") return;
    const { id } = signal;
    const { keys } = this.#typeContext;
    const witness = this.#seenClaims.get(id)?.witness;
    // An event that was overtaken is missing, so a new creation revision also shows a deletion.
    const isWitnessGone = key === witness?.key && (!exists || createRevision !== witness.createRevision);
    if (isWitnessGone || !keys.isArrivalNotice(key)) this.#forgetClaim(id);
    if (!exists) return this.#forget(id, key);
    const notices = this.#notices.get(id) ?? new Map<ByteString, Notice>();
    const writerGraceMs =
      key === keys.restoring(id) ? RETRY_GRACE_MS : key === keys.rewinding(id) ? REWIND_GRACE_MS : null;
    const pending = notices.get(key)?.timer ?? null;
    // A stream of messages must not postpone the check.
    if (pending !== null && writerGraceMs === null) return;
    pending?.cancel();
    const graceMs = writerGraceMs ?? (key === keys.cancellation(id) ? CANCELLATION_GRACE_MS : 0);
    const notice: Notice = { key, createRevision, modRevision, graceMs, timer: null };
    this.#notices.set(id, notices.set(key, notice));
    this.#schedule(id, notice);
  }

  #schedule(id: string, notice: Notice): void {
    const delayMs = notice.graceMs + this.#fleet.delayFor("resume", id);
    if (delayMs === 0) return this.#loop.notify(id);
    notice.timer = this.#typeContext.store.clock.after(delayMs, () => {
      notice.timer = null;
      this.#loop.notify(id);
    });
  }

  #noticesOf(id: string): Notice[] {
    return [...(this.#notices.get(id)?.values() ?? [])];
  }

  hasNotices(id: string): boolean {
    return this.#notices.has(id);
  }

  /** Called when this worker no longer holds a task, whose notices all workers have left alone. */
  onReleased(id: string): void {
    this.#seenClaims.get(id)?.timer.cancel();
    this.#seenClaims.delete(id);
    if (this.hasNotices(id)) this.#loop.notify(id);
  }

  /** Forgets the notices, before they are read again. */
  reset(): void {
    for (const notices of this.#notices.values()) for (const { timer } of notices.values()) timer?.cancel();
    this.#notices.clear();
    for (const timer of this.#laterChecks.values()) timer.cancel();
    this.#laterChecks.clear();
    for (const { timer } of this.#seenClaims.values()) timer.cancel();
    this.#seenClaims.clear();
  }

  close(): void {
    this.#loop.close();
    this.reset();
  }

  async #check(id: string, ctx: OperationContext): Promise<boolean> {
    const typeContext = this.#typeContext;
    const { keys } = typeContext;
    if (!this.hasNotices(id)) return false;
    const rewind = this.#dueNotice(id, keys.rewinding(id));
    if (rewind !== undefined) await completeRewind(typeContext, id, rewind, ctx);
    if (this.#isLeftToHolder(id)) return false;
    const [oldest] = this.#notices.get(id)?.values() ?? [];
    const [task] = await readTasks(typeContext, [id], true, ctx);
    let change: Change;
    const only = (...success: RequestOp[]): Change => ({
      compare: (task ?? absentTask(typeContext, id)).unchanged,
      success,
      wakeKeys: [],
    });
    if (task?.state === "failed") {
      const isComplete = await keepLateOutcomes(typeContext, task, ctx);
      if (isComplete === null) return true;
      change = { ...only(this.#discardUnlessRetried(id)), compare: [...task.unchanged, isComplete] };
    } else if (task?.record.state !== "open") {
      change = only(...(await this.#reportLate(task, ctx)), ...this.#discard(id));
    } else if (task.cancellation !== undefined) {
      await this.#cancel(task, task.record, ctx);
      return false;
    } else if (task.position === "claimed" || !task.record.hasSteps) {
      // A task without steps keeps its notices, so that its mailbox is deleted when it finishes.
      if (task.position !== "claimed") return false;
      this.#onClaimSeen(id, oldest);
      this.#checkLater(id);
      return false;
    } else {
      const dismissal = this.#dismissal(task, task.record);
      if (dismissal === null) return await this.#resume(task, task.record, ctx);
      change = only(dismissal);
    }
    return !(await commit(typeContext, [change], ctx));
  }

  /** Whether a check can be skipped. `onReleased` or `#forgetClaim` then causes another. */
  #isLeftToHolder(id: string): boolean {
    if (this.#notices.get(id)?.has(this.#typeContext.keys.cancellation(id)) === true) return false;
    const claim = this.#seenClaims.get(id);
    if (claim !== undefined) return (claim.hasSkippedCheck = true);
    if (!this.#isRunning(id)) return false;
    this.#checkLater(id);
    return true;
  }

  /** @param witness a notice that was known before the read that found the task claimed */
  #onClaimSeen(id: string, witness: Notice | undefined): void {
    if (witness === undefined || this.#notices.get(id)?.get(witness.key)?.createRevision !== witness.createRevision)
      return;
    const timer = this.#typeContext.store.clock.after(HELD_MS, () => this.#forgetClaim(id));
    this.#seenClaims.set(id, { witness, timer, hasSkippedCheck: false });
  }

  #forgetClaim(id: string): void {
    const claim = this.#seenClaims.get(id);
    if (claim === undefined) return;
    this.#seenClaims.delete(id);
    claim.timer.cancel();
    // After the other events of this write, which may delete all notices.
    if (claim.hasSkippedCheck) this.#typeContext.store.clock.soon(() => this.#loop.notify(id));
  }

  /** Returns true if the task has changed, and must be checked again. */
  async #resume(task: StoredTask, record: OpenRecord, ctx: OperationContext): Promise<boolean> {
    const typeContext = this.#typeContext;
    const notice = wakingNotice(typeContext.keys, task.id, record.waits ?? [], this.#noticesOf(task.id));
    // The watch has reported the deletion of the notices during the read.
    if (notice === undefined) return false;
    if (notice.modRevision < task.recordKv.modRevision) {
      // The suspension has probably deleted it, and the watch is behind. A resumption would then only cause a replay.
      const { kvs } = await ctx.race(typeContext.store.range(rangeRequest(notice.key), ctx.callOptions()));
      if (kvs.length === 0) {
        if (this.#notices.get(task.id)?.get(notice.key) === notice) this.#forget(task.id, notice.key);
        return true;
      }
    }
    const arrivedAt = await arrivalTime(typeContext, task.id, notice, ctx);
    const change = changeOf(typeContext, task, { type: "resume", arrivedAt });
    if (change === null) return false;
    const { compare, success, wakeKeys } = change;
    const write = { request: { compare, success, failure: [] }, wakeKeys };
    return !(await ctx.race(commitShared(typeContext.store, write, ctx)));
  }

  #forget(id: string, key: ByteString): void {
    const notices = this.#notices.get(id);
    notices?.get(key)?.timer?.cancel();
    if (notices?.delete(key) === true && notices.size === 0) this.#notices.delete(id);
  }

  async #reportLate(task: StoredTask | undefined, ctx: OperationContext): Promise<RequestOp[]> {
    if (task === undefined) return [];
    const messages = await readLateMessages(this.#typeContext, task.id, ctx);
    warnUnreceived(this.#typeContext, task.id, messages);
    return messages.length === 0 ? [] : [lateMessagesOp(this.#typeContext.keys, task.id, task.recordKv, messages)];
  }

  /** The holder may finish the task without having seen a notice, and then stop. */
  #checkLater(id: string): void {
    const check = (): void => {
      this.#laterChecks.delete(id);
      this.#loop.notify(id);
    };
    if (!this.#laterChecks.has(id)) this.#laterChecks.set(id, this.#typeContext.store.clock.after(RECHECK_MS, check));
  }

  async #cancel({ id, position }: StoredTask, { parent }: OpenRecord, ctx: OperationContext): Promise<void> {
    const { store, keys } = this.#typeContext;
    const request = this.#dueNotice(id, keys.cancellation(id));
    if (request === undefined) return;
    // No event announces the end of a dead holder's claim.
    if (position === "claimed") return this.#schedule(id, request);
    // Left to its parent's cancellation at first. Otherwise each task of a long chain would walk the rest of it.
    if (parent !== undefined && request.graceMs < MAX_CANCELLATION_GRACE_MS) {
      const read = rangeRequest(keysOf(parent).cancellation(parent.id), { countOnly: true });
      if ((await ctx.race(store.range(read, ctx.callOptions()))).count > 0) {
        request.graceMs *= 2;
        return this.#schedule(id, request);
      }
    }
    await completeCancellations(this.#typeContext, [id], ctx);
  }

  /** Returns a notice if this worker may act on it. */
  #dueNotice(id: string, key: ByteString): Notice | undefined {
    const notice = this.#notices.get(id)?.get(key);
    return notice?.timer === null ? notice : undefined;
  }

  #discard(id: string): RequestOp[] {
    const { keys } = this.#typeContext;
    const isRestoring = this.#notices.get(id)?.has(keys.restoring(id)) === true;
    return isRestoring ? [...discardOps(keys, id), discardRestoredOp(keys, id)] : discardOps(keys, id);
  }

  /** A retry writes the steps of a failed task before its record. */
  #discardUnlessRetried(id: string): RequestOp {
    const { keys } = this.#typeContext;
    const key = keys.restoring(id);
    const compare = [comparison(key, { modRevision: this.#dueNotice(id, key)?.modRevision ?? 0 })];
    return { type: "txn", request: { compare, success: this.#discard(id), failure: [] } };
  }

  /** Returns the deletion of the notices, or null if they resume the task. */
  #dismissal({ id, position }: StoredTask, { waits = [] }: OpenRecord): RequestOp | null {
    const { keys } = this.#typeContext;
    const deleteNotices = deletePrefixOp(keys.notices(id));
    if (position !== "delay") return deleteNotices;
    const awaited = awaitedNotices(keys, id, waits);
    if (waits.length === MAX_LISTED_WAITS || awaited.some((key) => this.#notices.get(id)?.has(key) === true))
      return null;
    // An awaited notice that this worker has yet to see causes another check.
    const compare = awaited.map((key) => isAbsent(key));
    return { type: "txn", request: { compare, success: [deleteNotices], failure: [] } };
  }
}
