/** What the operator can do. The text of each action is its name in plans and reports. */
import type { Quorate, TaskHandle, TaskType } from "../../../../src/index.ts";
import type { TaskName } from "./journal.ts";

export interface Operator {
  readonly q: Quorate;
  readonly orders: TaskType<unknown, string>;
  readonly shipments: TaskType<unknown, string>;
  /** The first workflow. */
  readonly order: TaskHandle<string>;
  /** The task that has reached the call's point: that workflow, or a descendant. */
  readonly task: TaskHandle<string>;
  /** The names of the group and of the receive that the workflow has reached last. Before any receive, the first. */
  readonly group: string;
  readonly message: string;
  /** Submits the workflow again, with its labels and its unique key. */
  submit(options?: { id: string }): Promise<unknown>;
  submitAll(): Promise<unknown>;
  /** Adds an item to the customer's digest. */
  collect(): Promise<unknown>;
  /** Submits a document's next version to a batch handler, in place of the one before. */
  save(document: string): Promise<unknown>;
  /** Drains the first worker of the workflows, and starts another after a while. */
  restart(downMs: number): Promise<void>;
  /** Holds back the timers and responses of the process that has last run the first workflow. Returns at once. */
  stall(ms: number): void;
  sleep(ms: number): Promise<void>;
}

/** Those of every other workflow, starting with the first. */
export const labels = { customer: "even" };
const UNFINISHED = ["blocked", "waiting", "running"] as const;

const common = {
  "order.cancel()": ({ order }) => order.cancel(),
  "order.cancel({ keepSteps })": ({ order }) => order.cancel({ keepSteps: true }),
  "order.cancel({ allDescendants })": ({ order }) => order.cancel({ allDescendants: true }),
  "task.cancel()": ({ task }) => task.cancel(),
  "orders.cancelAll()": ({ orders }) => orders.cancelAll(),
  "orders.cancelAll({ limit })": ({ orders }) => orders.cancelAll({ limit: 1 }),
  "orders.cancelAll({ failed })": ({ orders }) => orders.cancelAll({ state: "failed" }),
  "shipments.cancelAll()": ({ shipments }) => shipments.cancelAll(),
  "tasks.cancelAll({ labels })": ({ q }) => q.tasks.cancelAll({ labels }),
  "tasks.cancelAll({ labels, unfinished })": ({ q }) => q.tasks.cancelAll({ labels, state: UNFINISHED }),
  "order.retry()": ({ order }) => order.retry(),
  "order.retry({ keepSteps })": ({ order }) => order.retry({ keepSteps: true }),
  "task.retry()": ({ task }) => task.retry(),
  "orders.retryFailed()": ({ orders }) => orders.retryFailed(),
  "shipments.retryFailed()": ({ shipments }) => shipments.retryFailed(),
  "group.retryFailed()": ({ order, group }) => order.group(group).retryFailed(),
  "orders.purge({ waiting })": ({ orders }) => orders.purge({ state: "waiting" }),
  "shipments.purge({ waiting })": ({ shipments }) => shipments.purge({ state: "waiting" }),
  "tasks.purge({ labels, waiting })": ({ q }) => q.tasks.purge({ labels, state: "waiting" }),
  "tasks.purge({ labels, done })": ({ q }) => q.tasks.purge({ labels, state: "done" }),
  "order.remove()": ({ order }) => order.remove(),
  "task.remove()": ({ task }) => task.remove(),
  "orders.removeFailed()": ({ orders }) => orders.removeFailed(),
  "shipments.removeFailed()": ({ shipments }) => shipments.removeFailed(),
  "order.wake()": ({ order }) => order.wake(),
  "task.wake()": ({ task }) => task.wake(),
  "orders.pause()": ({ orders }) => orders.pause(),
  "orders.resume()": ({ orders }) => orders.resume(),
  "shipments.pause()": ({ shipments }) => shipments.pause(),
  "shipments.resume()": ({ shipments }) => shipments.resume(),
  "order.send()": ({ order, message }) => order.send(message, "operator"),
  "order.send({ id })": ({ order, message }) => order.send(message, "operator", { id: "once" }),
  "orders.submit()": (operator) => operator.submit(),
  "orders.submit({ id })": (operator) => operator.submit({ id: operator.order.id }),
  "orders.submitAll()": (operator) => operator.submitAll(),
  "sleep(3 s)": (operator) => operator.sleep(3_000),
} satisfies Record<string, (operator: Operator) => Promise<unknown>>;

/** Only a feature draws these. */
const special = {
  "worker.restart(3 s)": (operator) => operator.restart(3_000),
  "worker.stall(3 s)": async (operator) => operator.stall(3_000),
  "orders.setLimits({ paused for 3 s })": ({ q, orders }) =>
    orders.setLimits(labels.customer, { pausedUntil: q.store.clock.wallClock() + 3_000 }),
  "orders.setLimits({ concurrency })": ({ orders }) => orders.setLimits(labels.customer, { concurrency: 2 }),
  "orders.cancelAll({ key })": ({ orders }) => orders.cancelAll({ key: labels.customer }),
  "orders.cancelAll({ failed, keepSteps })": ({ orders }) => orders.cancelAll({ state: "failed", keepSteps: true }),
  "orders.retryFailed({ limit })": ({ orders }) => orders.retryFailed({ limit: 1 }),
  "order.retry({ keepCheckpoint })": ({ order }) => order.retry({ keepCheckpoint: true }),
  "orders.retryFailed({ no checkpoint })": ({ orders }) => orders.retryFailed({ keepCheckpoint: false }),
  "digests.collect()": (operator) => operator.collect(),
  "index.replace(a)": (operator) => operator.save("a"),
  "index.replace(b)": (operator) => operator.save("b"),
  "tasks.erase({ labels })": ({ q }) => q.tasks.erase({ labels, waitMs: 5_000 }),
} satisfies Record<string, (operator: Operator) => Promise<unknown>>;

export type Action = keyof typeof common | keyof typeof special;
export const ACTIONS: Record<Action, (operator: Operator) => Promise<unknown>> = { ...common, ...special };
export const COMMON_ACTIONS = Object.keys(common) as Action[];

/** Whether an action is called on a task, on its type, or on all types. */
export function addresses(action: Action, { order, task }: Operator, { type, id }: TaskName): boolean {
  const subjects = {
    order: id === order.id,
    task: id === task.id,
    orders: type === "flow",
    shipments: type === "child",
  };
  return { ...subjects, tasks: true }[action.split(".")[0]] ?? false;
}

/** Sequences that programs use, and that independent draws would rarely give. */
export const ROUTINES: readonly (readonly Action[])[] = [
  ["order.cancel()"],
  ["tasks.cancelAll({ labels })"],
  ["order.cancel()", "orders.submit()"],
  ["order.cancel()", "orders.submitAll()"],
  ["tasks.cancelAll({ labels })", "orders.submitAll()"],
  ["order.cancel()", "order.remove()", "orders.submit({ id })"],
  ["orders.pause()", "sleep(3 s)", "orders.resume()"],
  ["shipments.pause()", "sleep(3 s)", "shipments.resume()"],
  ["orders.pause()", "orders.cancelAll()", "orders.resume()"],
  ["order.send({ id })", "order.send({ id })"],
];
