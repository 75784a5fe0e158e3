/**
 * What each action on a task does to its relatives. `rules.slow.test.ts` runs every cell. A new link or action does not
 * compile until its cells are filled here, and `cell.ts` can set it up.
 *
 * The task has steps, labels and a unique key. It has failed before `retry` and `remove`, and otherwise waits for a message.
 * A rewind repeats all of its current run.
 */
import type { TaskStatus } from "../../../src/index.ts";

export type Action = "cancel" | "cancelAll" | "replace" | "retry" | "rewind" | "remove" | "erase";

export type Link =
  "call" | "spawn" | "earlierChild" | "member" | "dependant" | "follower" | "sentMessage" | "relay" | "formerHolder";

type State = TaskStatus<unknown>["state"] | "none";

/**
 * The relative's state before the action, and once workers have reacted to it. `new` is a relative that has been submitted
 * since. An error code means that the action has rejected.
 */
export type Rule = `${State} → ${State | "deleted" | "new"}${"" | " + new"}${"" | ` (${Uppercase<string>})`}`;

export const RULES: Record<Link, Record<Action, Rule>> = {
  /** A child of `task.call()`. Where the task has failed, this child's failure is the cause. Children inherit labels. */
  call: {
    cancel: "waiting → cancelled",
    cancelAll: "waiting → cancelled",
    replace: "waiting → cancelled",
    retry: "failed → waiting",
    rewind: "waiting → cancelled + new",
    remove: "failed → failed",
    erase: "waiting → deleted",
  },
  /** A child of `task.spawn()`. It outlasts its parent's failure and removal. */
  spawn: {
    cancel: "waiting → cancelled",
    cancelAll: "waiting → cancelled",
    replace: "waiting → cancelled",
    retry: "waiting → waiting",
    rewind: "waiting → cancelled + new",
    remove: "waiting → waiting",
    erase: "waiting → deleted",
  },
  /** A child from before `continueWith()`, which a rewind cannot reach. */
  earlierChild: {
    cancel: "waiting → cancelled",
    cancelAll: "waiting → cancelled",
    replace: "waiting → cancelled",
    retry: "waiting → waiting",
    rewind: "waiting → waiting",
    remove: "waiting → waiting",
    erase: "waiting → deleted",
  },
  /** A member of the task's group. Only `retryFailed()` repeats a failed one, and no rewind repeats an `add`. */
  member: {
    cancel: "waiting → cancelled",
    cancelAll: "waiting → cancelled",
    replace: "waiting → cancelled",
    retry: "failed → failed",
    rewind: "waiting → waiting (FAILED_PRECONDITION)",
    remove: "failed → failed",
    erase: "waiting → deleted",
  },
  /** A task without the labels that has the task in `after`. It does not move to a successor, and needs its own retry. */
  dependant: {
    cancel: "blocked → failed",
    cancelAll: "blocked → failed",
    replace: "blocked → failed",
    retry: "failed → failed",
    rewind: "blocked → blocked",
    remove: "failed → failed",
    erase: "blocked → failed",
  },
  /** The task of `whenEnded`, for both failures and cancellations. */
  follower: {
    cancel: "none → new",
    cancelAll: "none → new",
    replace: "none → new",
    retry: "waiting → waiting",
    rewind: "none → none",
    remove: "waiting → waiting",
    erase: "none → none",
  },
  /** A task of `tx.send` that has yet to deliver its message. It is addressed to an ID, so no successor gets it. */
  sentMessage: {
    cancel: "blocked → failed",
    cancelAll: "blocked → failed",
    replace: "blocked → failed",
    retry: "blocked → done",
    rewind: "blocked → done",
    remove: "blocked → deleted",
    erase: "blocked → deleted",
  },
  /**
   * A task of `tx.submit` that has yet to replace the task. Here, `new` is the task that it has submitted.
   * A later replacement makes it a duplicate. `cancel()` leaves it, so the key gets a new holder.
   */
  relay: {
    cancel: "blocked → done + new",
    cancelAll: "blocked → cancelled",
    replace: "blocked → done",
    retry: "blocked → done + new",
    rewind: "blocked → done + new",
    remove: "blocked → done + new",
    erase: "blocked → deleted",
  },
  /**
   * The task that this one has replaced, in a long cleanup. No holder of the key starts beside it, so the task has no step
   * to rewind to, and fails by its `queueMs`.
   */
  formerHolder: {
    cancel: "running → running",
    cancelAll: "running → running",
    replace: "running → running",
    retry: "running → running",
    rewind: "running → running (INVALID_ARGUMENT)",
    remove: "running → running",
    erase: "running → running (TIMEOUT)",
  },
};

export const CELLS: readonly { readonly link: Link; readonly action: Action; readonly rule: Rule }[] = Object.entries(
  RULES,
).flatMap(([link, row]) =>
  Object.entries(row).map(([action, rule]) => ({ link: link as Link, action: action as Action, rule })),
);
