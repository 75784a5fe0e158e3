/**
 * Ends the calls of `settled()` that the tasks of this worker's type wait for.
 *
 * The members announce nothing. The worker that ranks first for a group watches the key of its last unfinished member,
 * as the waiter for a lock does, and looks for another when that is deleted. If there is none, it reports that to
 * the mailbox, like the outcome of a child. Later ranks only poll, and ever less often.
 * Only a worker that has watched the group settle knows when that was. Any other marks its report as undated.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readNamed } from "../../../../client/kv/multi-read.ts";
import { comparison, deleteOp, putOp } from "../../../../client/kv/requests.ts";
import type { Scheduled } from "../../../../environment.ts";
import { type ByteString, type KeyValue, SortOrder } from "../../../../shared/wire/kv.ts";
import type { FleetView } from "../../../queue/fleet/fleet-view.ts";
import { type ConditionalWrite, commitEach } from "../../../storage/bulk.ts";
import { repairCounts } from "../../admin/repair/member-counts.ts";
import type { GroupReport } from "../../format/steps/added-items.ts";
import { encodeItem, PATHS } from "../../format/steps/step-format.ts";
import { isOpenAt } from "../../format/task/format.ts";
import { decodeWait, type Group } from "../../format/task/group-format.ts";
import type { Signal } from "../../format/task/keys.ts";
import { CheckLoop } from "../../store/check-loop.ts";
import type { Section, Service } from "../../store/service.ts";
import { isSettled, unfinishedOp } from "../../store/steps/groups.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The time between the polls of the first rank, which also repair the counts. */
const POLL_MS = 60_000;
/** The least time between two watches for a group, in case its last members finish first. */
const REWATCH_MS = 100;

interface Awaited {
  readonly waits: Map<ByteString, KeyValue>;
  /** This worker's, when it last checked the group or set the timer. */
  rank: number;
  isPollDue: boolean;
  /** Whether its watch has just seen a member end. */
  hasSeenEnd: boolean;
  timer: Scheduled | undefined;
  watching: AbortController | undefined;
}

export class GroupWaits implements Service {
  readonly section: Section = "notices";
  readonly #typeContext: TaskTypeContext;
  readonly #fleet: FleetView;
  readonly #loop: CheckLoop;
  /** By the ID of the group. */
  readonly #awaited = new Map<string, Awaited>();

  constructor(typeContext: TaskTypeContext, fleet: FleetView) {
    this.#typeContext = typeContext;
    this.#fleet = fleet;
    this.#loop = new CheckLoop(typeContext, "report that a group has settled", (id, ctx) => this.#check(id, ctx));
  }

  onEvent(signal: Signal, kv: KeyValue, exists: boolean): void {
    if (signal.type !== "groupWait") return;
    const { group: id } = signal;
    const awaited = this.#awaited.get(id) ?? {
      waits: new Map(),
      rank: 0,
      isPollDue: false,
      hasSeenEnd: false,
      timer: undefined,
      watching: undefined,
    };
    this.#awaited.set(id, awaited);
    if (exists) awaited.waits.set(kv.key, kv);
    else awaited.waits.delete(kv.key);
    if (awaited.waits.size === 0) this.#forget(id, awaited);
    else if (exists) this.#follow(id, awaited);
  }

  onFleetChange(): void {
    for (const [id, awaited] of this.#awaited) if (awaited.rank !== this.#fleet.rankFor(id)) this.#follow(id, awaited);
  }

  reset(): void {
    for (const [id, awaited] of this.#awaited) this.#forget(id, awaited);
  }

  close(): void {
    this.#loop.close();
    this.reset();
  }

  #forget(id: string, awaited: Awaited): void {
    awaited.timer?.cancel();
    awaited.watching?.abort();
    this.#awaited.delete(id);
  }

  #follow(id: string, awaited: Awaited): void {
    awaited.rank = this.#fleet.rankFor(id);
    awaited.timer?.cancel();
    this.#schedulePoll(id, awaited);
    if (awaited.rank === 0) this.#loop.notify(id);
    else awaited.watching?.abort();
  }

  #schedulePoll(id: string, awaited: Awaited): void {
    awaited.timer = this.#typeContext.store.clock.after(POLL_MS * (awaited.rank + 1), () => {
      awaited.isPollDue = true;
      this.#loop.notify(id);
      this.#schedulePoll(id, awaited);
    });
    awaited.timer.deferrable?.({ unchangedMs: POLL_MS });
  }

  async #check(id: string, ctx: OperationContext): Promise<boolean> {
    const { store } = this.#typeContext;
    const awaited = this.#awaited.get(id);
    // The members must be read after each of these was written.
    const waits = [...(awaited?.waits.values() ?? [])];
    if (awaited === undefined || waits[0] === undefined) return false;
    const { group } = decodeWait(waits[0]);
    if (awaited.isPollDue) await repairCounts(store, group, ctx);
    awaited.isPollDue = false;
    const read = { last: unfinishedOp(group, { sortOrder: SortOrder.descend }) };
    const { last, revision } = await readNamed(store, read, ctx);
    if (last.kvs[0] !== undefined) {
      awaited.watching?.abort();
      awaited.hasSeenEnd = false;
      if (awaited.rank === 0 && this.#awaited.get(id) === awaited) this.#watch(id, awaited, last.kvs[0].key, revision);
      return false;
    }
    const reports = waits.map((wait) => this.#reportOf(wait, group, awaited.hasSeenEnd));
    const results = await Array.fromAsync(commitEach(store, reports, ctx));
    return results.some(([, isApplied]) => !isApplied);
  }

  #watch(id: string, awaited: Awaited, key: ByteString, revision: number): void {
    const { store } = this.#typeContext;
    const watching = (awaited.watching = new AbortController());
    const { signal } = watching;
    const notBefore = store.clock.now() + REWATCH_MS;
    const untilDeleted = async (): Promise<void> => {
      const request = { key, rangeEnd: "", startRevision: revision + 1, prevKv: false, progress: false };
      for await (const { events } of store.watch({ ...request, without: ["put"] }, { signal })) {
        if (events.length === 0) continue;
        awaited.hasSeenEnd = true;
        return;
      }
    };
    const checkAfter = (delayMs: number): void => {
      if (signal.aborted) return;
      watching.abort();
      store.clock.after(Math.max(0, delayMs), () => this.#loop.notify(id));
    };
    // If the cause of a failure lasts, the check reports it.
    untilDeleted().then(
      () => checkAfter(notBefore - store.clock.now()),
      () => checkAfter(10 * REWATCH_MS),
    );
  }

  /** A task that has failed, or has moved on, gets nothing. A run that still needs the counts writes its wait again. */
  #reportOf(wait: KeyValue, group: Group, isDated: boolean): ConditionalWrite {
    const { keys, store } = this.#typeContext;
    const { id, path, key } = decodeWait(wait);
    const root = keys.steps(id);
    // An empty value would stand for a large result. The run reads the counts itself.
    const outcome: GroupReport = { at: store.clock.wallClock(), isUndated: isDated ? undefined : true, value: "null" };
    const ifWaiting = {
      compare: [isOpenAt(keys.record(id)), comparison(root + path, { modRevision: 0 }, ">")],
      success: [putOp(root + PATHS.outcome(key), encodeItem(outcome)), putOp(keys.resumeNotice(id), "")],
      failure: [],
    };
    const ifUnchanged = {
      compare: [comparison(wait.key, { modRevision: wait.modRevision })],
      success: [deleteOp(wait.key), { type: "txn", request: ifWaiting } as const],
      failure: [],
    };
    return { request: { compare: [isSettled(group)], success: [{ type: "txn", request: ifUnchanged }], failure: [] } };
  }
}
