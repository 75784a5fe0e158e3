/**
 * Acts on notices: the control keys that announce a message or a child's outcome. Each worker has one resumer, and the
 * transaction lets only one succeed.
 *
 *     the task is   suspended ─▶ resume it, if it waits for what has arrived
 *                   running ───▶ leave the notice: its holder reads the inbox, and cannot suspend past a notice
 *                   waiting ───▶ delete the notice, because its next holder reads the inbox
 *                   finished ──▶ delete what has arrived
 *
 * It also completes the cancellation of a task with steps, if the client that requested it has not.
 */
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { comparison, deleteOp, deletePrefixOp, isAbsent, prefixEnd, putOp } from "../../../kv/requests.ts";
import { isHidden } from "../../queue/layout.ts";
import { cancelTasks } from "../cancel.ts";
import { CheckLoop } from "../check-loop.ts";
import { releaseOps } from "../location.ts";
import { encodeOpen, MAX_LISTED_WAITS, type OpenRecord } from "../record.ts";
import { readTasks, type StoredTask } from "../stored-task.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { discardOps } from "./archive.ts";

/** Workers act this far apart, in the order of their rank for the task. */
const STAGGER_MS = 100;
const MAX_STAGGER_MS = 1_000;

export class Resumer {
  readonly #typeContext: TaskTypeContext;
  readonly #rankFor: (id: string) => number;
  readonly #loop: CheckLoop;
  /** The modification revisions of each task's notices and cancellation request, by key. */
  readonly #notices = new Map<string, Map<ByteString, number>>();

  constructor(typeContext: TaskTypeContext, rankFor: (id: string) => number) {
    this.#typeContext = typeContext;
    this.#rankFor = rankFor;
    this.#loop = new CheckLoop(typeContext, "resume suspended tasks", (id, ctx) => this.#check(id, ctx));
  }

  onNotice(id: string, { key, modRevision }: KeyValue, exists: boolean): void {
    const notices = this.#notices.get(id) ?? new Map<ByteString, number>();
    if (exists) notices.set(key, modRevision);
    else notices.delete(key);
    if (notices.size === 0) this.#notices.delete(id);
    else this.#notices.set(id, notices);
    if (exists) this.#loop.notify(id);
  }

  hasNotices(id: string): boolean {
    return this.#notices.has(id);
  }

  /** Called when this worker no longer holds a task, whose notices all workers have left alone. */
  onReleased(id: string): void {
    if (this.hasNotices(id)) this.#loop.notify(id);
  }

  /** Forgets the notices, before they are read again. */
  reset(): void {
    this.#notices.clear();
  }

  close(): void {
    this.#loop.close();
  }

  async #check(id: string, ctx: OperationContext): Promise<boolean> {
    const typeContext = this.#typeContext;
    const { store, keys } = typeContext;
    const delayMs = Math.min(MAX_STAGGER_MS, STAGGER_MS * this.#rankFor(id));
    if (delayMs > 0) await ctx.sleep(delayMs);
    // Copied before the read, so that the task is at least as recent as these notices.
    const notices = new Map(this.#notices.get(id));
    if (notices.size === 0) return false;
    const [task] = await readTasks(typeContext, [id], true, ctx);
    if (task?.record.state !== "open") {
      // A retry writes the steps of a failed task before its record.
      const isFailed = task?.state === "failed";
      const compare = [
        ...(task?.unchanged ?? [isAbsent(keys.record(id))]),
        ...(isFailed ? [isAbsent(keys.restoring(id))] : []),
      ];
      await ctx.race(store.txn({ compare, success: discardOps(keys, id), failure: [] }, ctx.callOptions()));
      return false;
    }
    // A task without steps keeps its notices, so that its mailbox is deleted when it finishes.
    if (task.state === "running" || !isHidden(task.record.lane)) return false;
    if (task.cancellation !== undefined) {
      await cancelTasks(typeContext, [id], ({ cancellation }) => cancellation !== undefined, ctx);
      return false;
    }
    const request = { compare: task.unchanged, success: this.#opsFor(task, task.record, notices), failure: [] };
    return !(await ctx.race(store.txn(request, ctx.callOptions()))).succeeded;
  }

  #opsFor({ id, message }: StoredTask, record: OpenRecord, notices: Map<ByteString, number>): readonly RequestOp[] {
    const { keys } = this.#typeContext;
    const prefix = keys.notices(id);
    const { waits = [], dueMs: _, ...resumed } = record;
    const isAwaited =
      waits.length === MAX_LISTED_WAITS ||
      waits.some(({ kind, name, child }) =>
        child === undefined
          ? kind === "receive" && notices.has(keys.messageNotice(id, name))
          : notices.has(keys.childNotice(id, child.id)),
      );
    if (!isAwaited || message?.waitsFor !== "delay") {
      const modRevision = [...notices.values()].reduce((a, b) => Math.max(a, b)) + 1;
      const compare = [comparison(prefix, { modRevision }, "<", prefixEnd(prefix))];
      return [{ type: "txn", request: { compare, success: [deletePrefixOp(prefix)], failure: [] } }];
    }
    return [
      deletePrefixOp(prefix),
      deleteOp(message.key),
      putOp(keys.record(id), encodeOpen(resumed, resumed.key)),
      ...releaseOps(this.#typeContext, resumed, message.value),
    ];
  }
}
