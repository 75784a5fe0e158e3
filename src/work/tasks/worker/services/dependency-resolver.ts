/**
 * Releases blocked tasks when their dependencies have finished. Each worker has one resolver.
 *
 *     waiting ──(all finished, or one failed)──▶ standby ──(100 ms per rank)──▶ ready ──▶ released or failed, by priority
 *
 * A task also passes through `standby` and `ready` when it has an outcome to copy, and then continues to wait.
 *
 * A waiting task costs one small object, and one more for each dependency: it has no promise, timer or request. To avoid
 * duplicate work, the workers are ranked for each task. Correctness does not depend on the ranking, because only one
 * worker's transaction can succeed.
 */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { isRefusal } from "../../../../client/session/errors.ts";
import type { Scheduled } from "../../../../environment.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { TASK_STAGGER_MS } from "../../../queue/fleet/delays.ts";
import type { FleetView } from "../../../queue/fleet/fleet-view.ts";
import { LOWEST_PRIORITY } from "../../../storage/layout.ts";
import { type BlockedDependant, type FinishedDependency, OutcomeCopier } from "../../admin/changes/copy-outcomes.ts";
import { unblock } from "../../admin/changes/unblock.ts";
import { isPermanentError } from "../../format/errors.ts";
import { decodeBlocked } from "../../format/task/format.ts";
import type { Signal } from "../../format/task/keys.ts";
import type { FinishedRecord, TaskReference } from "../../format/task/record.ts";
import type { StoredText } from "../../format/task/stored-text.ts";
import { CheckLoop } from "../../store/check-loop.ts";
import type { CompletionWatcher, Waiter } from "../../store/completion-watcher.ts";
import { failureReason, readRecords } from "../../store/dependencies.ts";
import type { Section, Service } from "../../store/service.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { TaskTypeState } from "../../store/type-state.ts";

/** Delay before a dependency is awaited again after its watch has failed. */
const RETRY_MS = 5_000;
const BATCH_SIZE = 64;
/** No task waits for a copy, so later ranks leave it to the first for this many times longer than a release. */
const COPY_DELAY_FACTOR = 100;

interface BlockedTask extends BlockedDependant {
  readonly priority: number;
  readonly needsSuccess: boolean;
  dependencies: readonly Dependency[];
  /** The number of dependencies in the `open` state. */
  open: number;
  /** Why the task fails, or null. */
  failure: { readonly position: number; readonly reason: StoredText } | null;
  /** Whether the outcome of a dependency could not be determined. */
  hasError: boolean;
  /** The outcomes that this worker has not copied yet, by position. */
  uncopied: Map<number, FinishedDependency> | null;
}

/** An edge of the dependency graph. It is a class so that edges share their methods. */
class Dependency implements Waiter, TaskReference {
  readAt: number | null = null;
  existedAt = 0;
  /** `recheck`: it failed and may be retried, or its outcome could not be determined. */
  state: "open" | "finished" | "recheck" = "finished";
  readonly task: BlockedTask;
  hasSucceeded = false;
  readonly id: string;
  /** Its index in `after`. */
  readonly position: number;
  readonly #typeState: TaskTypeState;
  readonly #resolver: DependencyResolver;

  constructor(resolver: DependencyResolver, task: BlockedTask, typeState: TaskTypeState, id: string, position: number) {
    this.position = position;
    this.#resolver = resolver;
    this.task = task;
    this.#typeState = typeState;
    this.id = id;
  }

  get watcher(): CompletionWatcher {
    return this.#typeState.completions;
  }

  get type(): string {
    return this.watcher.type;
  }

  resolve(record: FinishedRecord): void {
    this.#resolver.onFinished(this, record);
  }

  reject(error: unknown): void {
    if (hasCode(error, "TASK_UNKNOWN")) this.#resolver.onFinished(this, null);
    else this.#resolver.onError(this, error);
  }
}

export class DependencyResolver implements Service {
  readonly section: Section = "dependencies";
  readonly #typeContext: TaskTypeContext;
  readonly #fleet: FleetView;
  readonly #onFailed: (id: string, reason: string) => void;
  readonly #loop: CheckLoop;
  readonly #copier: OutcomeCopier;
  readonly #tasks = new Map<string, BlockedTask>();
  /** When each task becomes ready, by the monotonic clock. */
  readonly #standby = new Map<BlockedTask, number>();
  #standbyTimer: Scheduled | null = null;
  /** The ready tasks of each priority. */
  readonly #ready = Array.from({ length: LOWEST_PRIORITY + 1 }, () => new Set<BlockedTask>());

  constructor(typeContext: TaskTypeContext, fleet: FleetView, onFailed: (id: string, reason: string) => void) {
    this.#onFailed = onFailed;
    this.#typeContext = typeContext;
    this.#fleet = fleet;
    this.#loop = new CheckLoop(typeContext, "release tasks that have dependencies", (_, ctx) => this.#release(ctx));
    const advice = "a large result can then expire before its dependant has read it";
    this.#copier = new OutcomeCopier(typeContext, (error) => this.#loop.warn(error, advice));
  }

  onEvent(signal: Signal, kv: KeyValue, exists: boolean): void {
    if (signal.type !== "blocked") return;
    if (exists) this.#onBlocked(signal.id, kv);
    else this.#onUnblocked(signal.id);
  }

  /** Starts monitoring a task that is waiting for its dependencies. */
  #onBlocked(id: string, kv: KeyValue): void {
    this.#onUnblocked(id);
    try {
      const { after, join, priority, messageId, run = messageId } = decodeBlocked(kv.key, kv.value);
      const task: BlockedTask = {
        id,
        run,
        revision: kv.modRevision,
        priority,
        needsSuccess: join === "all",
        dependencies: [],
        open: 0,
        failure: null,
        hasError: false,
        uncopied: null,
      };
      const { stateOf } = this.#typeContext;
      task.dependencies = after.map(({ type, id: other }, at) => new Dependency(this, task, stateOf(type), other, at));
      this.#tasks.set(id, task);
      for (const dependency of task.dependencies) subscribe(dependency);
      if (task.open === 0) this.#onDecided(task);
    } catch (error) {
      this.#loop.warn(error, `cancel the task ${JSON.stringify(id)} and submit it again`);
    }
  }

  /** Stops monitoring a task that was released or has finished. */
  #onUnblocked(id: string): void {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    this.#tasks.delete(id);
    this.#standby.delete(task);
    this.#readyFor(task).delete(task);
    for (const dependency of task.dependencies) unsubscribe(dependency, "finished");
  }

  /** Stops monitoring all tasks. */
  reset(): void {
    for (const id of this.#tasks.keys()) this.#onUnblocked(id);
  }

  close(): void {
    this.reset();
    this.#standbyTimer?.cancel();
    this.#loop.close();
  }

  /** @param record null if the dependency no longer exists */
  onFinished(dependency: Dependency, record: FinishedRecord | null): void {
    const { task } = dependency;
    unsubscribe(dependency, record?.state === "failed" ? "recheck" : "finished");
    if (task.needsSuccess && record?.state !== "done") {
      task.failure = { position: dependency.position, reason: failureReason(dependency, record) };
      for (const other of task.dependencies) unsubscribe(other, "finished");
    } else if (record !== null) addOutcome(dependency, record);
    if (task.open === 0) this.#onDecided(task);
    else if (task.uncopied !== null && !this.#standby.has(task))
      this.#makeReadyIn(COPY_DELAY_FACTOR * this.#fleet.delayFor("release", task.id), task);
  }

  onError(dependency: Dependency, error: unknown): void {
    unsubscribe(dependency, "recheck");
    dependency.task.hasError = true;
    if (isPermanentError(error)) return this.#abandon(dependency.task, error);
    this.#loop.warn(error, "it keeps retrying");
    this.#makeReadyIn(RETRY_MS, dependency.task);
  }

  #onDecided(task: BlockedTask): void {
    this.#makeReadyIn(this.#fleet.delayFor("release", task.id), task);
  }

  #makeReadyIn(delayMs: number, task: BlockedTask): void {
    if (delayMs === 0) {
      this.#readyFor(task).add(task);
      return this.#loop.notify("");
    }
    const { clock } = this.#typeContext.store;
    this.#standby.set(task, clock.now() + delayMs);
    this.#standbyTimer ??= clock.after(TASK_STAGGER_MS, () => this.#checkStandby());
  }

  #checkStandby(): void {
    const { clock } = this.#typeContext.store;
    const now = clock.now();
    for (const [task, readyAt] of this.#standby) {
      if (readyAt > now) continue;
      this.#standby.delete(task);
      this.#makeReadyIn(0, task);
    }
    this.#standbyTimer = this.#standby.size === 0 ? null : clock.after(TASK_STAGGER_MS, () => this.#checkStandby());
  }

  #readyFor({ priority }: BlockedTask): Set<BlockedTask> {
    return (this.#ready[priority] ?? this.#ready[LOWEST_PRIORITY]) as Set<BlockedTask>;
  }

  /** Releases or fails one batch of the most urgent ready tasks. Returns false if there were none. */
  async #release(ctx: OperationContext): Promise<boolean> {
    // Let the event that made the first task ready reach its other dependents, which may be more urgent.
    await Promise.resolve();
    const ready = this.#ready.find(({ size }) => size > 0);
    if (ready === undefined) return false;
    const batch: BlockedTask[] = [];
    for (const task of ready) if (batch.push(task) === BATCH_SIZE) break;
    for (const task of batch) ready.delete(task);
    const results = await Promise.allSettled(batch.map((task) => this.#releaseOne(task, ctx)));
    for (const result of results) if (result.status === "rejected") throw result.reason;
    return true;
  }

  async #releaseOne(task: BlockedTask, ctx: OperationContext): Promise<void> {
    const { id, revision } = task;
    try {
      if (task.failure === null && (task.open === 0 || task.hasError)) await this.#recheck(task, ctx);
      if (task.failure !== null) await this.#confirmFailure(task, ctx);
      if (this.#tasks.get(id) !== task) return;
      // What happens during the copy makes the task ready again.
      const failure = task.failure?.reason ?? null;
      const isReleased = task.open === 0 && failure === null;
      const outcomes = [...(task.uncopied?.values() ?? [])];
      const copies = await this.#copier.copy(task, outcomes, ctx);
      if (isReleased) await unblock(this.#typeContext, { id, revision, failure, copies }, ctx);
      else await this.#copier.commit(task, copies, ctx);
      for (const each of outcomes) if (task.uncopied?.get(each.position) === each) task.uncopied.delete(each.position);
      if (task.uncopied?.size === 0) task.uncopied = null;
      if (failure !== null && (await unblock(this.#typeContext, { id, revision, failure }, ctx)))
        this.#onFailed(id, failure);
    } catch (error) {
      if (this.#tasks.get(id) !== task) return;
      if (hasCode(error, "LEASE_NOT_FOUND")) this.#typeContext.resultLeases.retire();
      else if (isPermanentError(error) || isRefusal(error)) return this.#abandon(task, error);
      this.#readyFor(task).add(task);
      throw error;
    }
  }

  /** Withdraws the failure if its dependency had succeeded, and has since expired or given its ID to another task. */
  async #confirmFailure(task: BlockedTask, ctx: OperationContext): Promise<void> {
    const hasSucceeded = await this.#copier.readSuccesses(task, ctx);
    if (this.#tasks.get(task.id) !== task || task.failure === null || !hasSucceeded(task.failure.position)) return;
    task.failure = null;
    for (const dependency of task.dependencies) {
      dependency.state = "finished";
      if (!dependency.hasSucceeded && !hasSucceeded(dependency.position)) subscribe(dependency);
    }
  }

  /** Awaits the dependencies again that were retried since they failed, or whose outcome is not known. */
  async #recheck(task: BlockedTask, ctx: OperationContext): Promise<void> {
    const doubtful = task.dependencies.filter(({ state }) => state === "recheck");
    const records = await readRecords(this.#typeContext.store, doubtful, ctx);
    if (this.#tasks.get(task.id) !== task) return;
    for (const [at, dependency] of doubtful.entries()) {
      const record = records[at];
      if (record?.state === "open" || (task.needsSuccess && record?.state !== "done")) subscribe(dependency);
      else if (record !== undefined) addOutcome(dependency, record);
    }
  }

  #abandon({ id }: BlockedTask, error: unknown): void {
    this.#loop.warn(error);
    this.#onUnblocked(id);
  }
}

/** A later outcome of the dependency replaces one that is not copied yet. A failure is not copied: a retry outdates it. */
function addOutcome(dependency: Dependency, record: FinishedRecord): void {
  const { task, type, id, position } = dependency;
  dependency.hasSucceeded = record.state === "done";
  if (record.state === "failed") return;
  task.uncopied ??= new Map();
  task.uncopied.set(position, { type, id, position, record });
}

function subscribe(dependency: Dependency): void {
  if (dependency.state === "open") return;
  dependency.state = "open";
  dependency.existedAt = 0;
  dependency.task.open += 1;
  dependency.watcher.add(dependency);
}

function unsubscribe(dependency: Dependency, state: "finished" | "recheck"): void {
  if (dependency.state !== "open") return;
  dependency.state = state;
  dependency.task.open -= 1;
  dependency.watcher.remove(dependency);
}
