/** Casts and reassignments as a user of 0.3 writes them. `types.test.ts` only compiles this file. */
import type {
  BatchTask,
  Delivery,
  Queue,
  TaskContext,
  TaskStepAttempt,
  Tasks,
  TaskType,
  TopicGroup,
  TopicMessage,
  WorkflowContext,
} from "quorate";

interface Row extends BatchTask<number> {
  readonly row: string;
}
interface AppStep extends TaskStepAttempt {
  readonly tenant: string;
}
export interface LoggingTask extends TaskContext, Pick<WorkflowContext, "log"> {}
declare const tasks: Tasks;
declare const mail: TaskType<number, string>;
declare const queue: Queue<number>;
declare const group: TopicGroup<number>;
declare function traced(task: WorkflowContext): WorkflowContext;

mail.workBatch((items) => items.map((item) => (item as Row).row));
mail.workBatch((items) => (items as readonly Row[]).map(({ row }) => row));
mail.workBatch((items) => items.map((item) => ({ ...item, row: "a" })).map(({ id, row }) => id + row));
queue.processBatch((items) => items.map((item) => (item as Delivery<number> & { row: string }).row));
group.processBatch((items) => items.map((item) => (item as TopicMessage<number> & { row: string }).row));
mail.work((_, task) => {
  task.onCancel("undo", (step) => (step as AppStep).tenant);
  return task.step("send", (step) => (step as AppStep).tenant);
});

mail.work((_, task) => {
  task = traced(task);
  return task.step("send", ({ key }) => key);
});
tasks.define("a", (_, task) => {
  const layers = [task];
  layers.push(traced(task));
  return layers.length;
});

type Added = Exclude<keyof WorkflowContext, keyof TaskContext>;
declare const plain: TaskContext;
declare function unused(): never;
const methods: Record<Added, typeof unused> = {
  step: unused,
  sleep: unused,
  receive: unused,
  call: unused,
  race: unused,
  spawn: unused,
  onCancel: unused,
  continueWith: unused,
  patched: unused,
  log: unused,
  publish: unused,
  append: unused,
};
export const handWritten: WorkflowContext = { ...plain, ...methods };
