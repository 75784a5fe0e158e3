/** A handle to a group of tasks, available to any process that knows the parent's ID. */

import type { Stored } from "../../client/codec/stored.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { checkOptions, invalidArgument } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { listTasks, type TaskCountOptions, type TaskSummary } from "./admin/listing/list.ts";
import { whyGroupAbandoned } from "./admin/repair/abandoned-children.ts";
import { type RetryFailedOptions, retryFailed } from "./bulk/retry.ts";
import { refusal } from "./format/advice.ts";
import { type Group, type GroupCounts, groupNameOf, memberPrefixOf } from "./format/task/group-format.ts";
import type { TaskReference } from "./format/task/record.ts";
import { type GroupResult, readResults } from "./store/steps/group-results.ts";
import { countMembers, NO_MEMBERS } from "./store/steps/groups.ts";
import type { TaskTypeContext } from "./store/type-context.ts";

/** Options of `TaskGroupHandle.list`. */
export type GroupListOptions = Omit<TaskCountOptions, "prefix">;

/** Options of `TaskGroupHandle.retryFailed`. */
export type GroupRetryOptions = Omit<RetryFailedOptions, "prefix" | "includeAbandoned">;

/** Counts, lists and retries the members of a group. Before the parent has added any, the group is empty. */
export class TaskGroupHandle {
  readonly name: string;
  readonly parent: TaskReference;
  readonly #typeContext: TaskTypeContext;
  readonly #readGroups: (ctx: OperationContext) => Promise<readonly Group[]>;

  /** @internal Use `TaskHandle.group()`. */
  constructor(
    typeContext: TaskTypeContext,
    id: string,
    name: string,
    readGroups: (ctx: OperationContext) => Promise<readonly Group[]>,
  ) {
    this.#typeContext = typeContext;
    this.#readGroups = readGroups;
    this.parent = { type: typeContext.type, id };
    this.name = name;
  }

  /**
   * Counts the members, including those that have expired or were purged.
   *
   * A member that was purged from a full store can count as unfinished for some minutes.
   * @throws QuorateError `TASK_UNKNOWN` if the parent does not exist
   */
  async counts(options?: CallOptions): Promise<GroupCounts> {
    const { store } = this.#typeContext;
    using ctx = new OperationContext(store.clock, checkOptions("group.counts", options, is.CALL));
    const group = await this.#find(ctx);
    return group === undefined ? { ...NO_MEMBERS } : await countMembers(store, group, ctx);
  }

  /**
   * Yields the unfinished and retained members that match a filter, in the order in which they were added.
   * @throws QuorateError `TASK_UNKNOWN`
   */
  async *list(options?: GroupListOptions): AsyncGenerator<TaskSummary, void, undefined> {
    using ctx = this.#contextOf("group.list", options);
    const group = await this.#find(ctx);
    if (group === undefined) return;
    yield* listTasks(this.#typeContext.otherType(group.type), { ...options, prefix: memberPrefixOf(group.id) });
  }

  /**
   * Yields the results of the done members, in the order in which they were added. It reads them in pages, and omits no
   * member that was done when it began.
   * @throws QuorateError `TASK_UNKNOWN`, also if a done member has expired or was deleted; `RESULT_NOT_STORED`
   */
  async *results<Out = unknown>(options?: CallOptions): AsyncGenerator<GroupResult<Stored<Out>>, void, undefined> {
    using ctx = new OperationContext(this.#typeContext.store.clock, checkOptions("group.results", options, is.CALL));
    const group = await this.#find(ctx);
    if (group === undefined) return;
    yield* readResults(this.#typeContext.otherType(group.type), group.id, ctx) as AsyncIterable<
      GroupResult<Stored<Out>>
    >;
  }

  /**
   * Retries the failed members that are retained, and returns their number. A parent that waits in `settled()` also waits
   * for them. One that has its counts keeps those. Not atomic.
   * @throws QuorateError `TASK_UNKNOWN`; `FAILED_PRECONDITION` if the parent or the group was cancelled
   */
  async retryFailed(options?: GroupRetryOptions): Promise<number> {
    using ctx = this.#contextOf("group.retryFailed", options);
    const group = await this.#find(ctx);
    if (group === undefined) return 0;
    const members = this.#typeContext.otherType(group.type);
    const reason = await whyGroupAbandoned(members, group.id, ctx, this.parent);
    if (reason !== null) {
      throw refusal(
        () => `the group ${JSON.stringify(this.name)} is not retried, because ${reason}: submit a new task`,
      );
    }
    return await retryFailed(members, { ...options, prefix: memberPrefixOf(group.id) });
  }

  /** The call on the members' type checks the other options. */
  #contextOf(call: string, options: GroupListOptions | GroupRetryOptions | undefined): OperationContext {
    const { signal, timeoutMs, prefix } = { ...options } as TaskCountOptions;
    if (prefix !== undefined) throw invalidArgument(`${call}: remove the option prefix`);
    return new OperationContext(
      this.#typeContext.store.clock,
      checkOptions(call, { signal, timeoutMs } as CallOptions, is.CALL),
    );
  }

  async #find(ctx: OperationContext): Promise<Group | undefined> {
    return (await this.#readGroups(ctx)).find(({ id }) => groupNameOf(id) === this.name);
  }
}
