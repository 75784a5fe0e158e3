/** Type tests of the option `messages`. `npm run types` checks this file; it is never run. */
import { z } from "zod";
import type { InTransaction } from "../../../src/backends/postgres/index.ts";
import type {
  ChildHandle,
  ChildTaskType,
  Quorate,
  RunningTask,
  RunningTaskHandler,
  TaskDefinition,
  TaskHandle,
  TaskModule,
  TaskOptions,
  TaskRequest,
  TaskType,
} from "../../../src/index.ts";
import { checkWorkflow, mockTask } from "../../../src/testkit/index.ts";
import { typeOf } from "./type-of.ts";

declare const q: Quorate;
declare const tx: InTransaction;
declare const anyName: string;

const messages = {
  approval: z.object({ by: z.string(), level: z.enum(["low", "high"]).default("low") }),
  amount: z.string().transform(Number),
  stop: z.void(),
};
type Approval = { by: string; level: "low" | "high" };

// The handler gets a schema's output.
const review = q.tasks.define(
  "review",
  async (title: string, task) => {
    typeOf(await task.receive("approval")).is<Approval>(true);
    typeOf(await task.receive("amount", { timeoutMs: 1 })).is<number | null>(true);
    typeOf(await task.receiveRequest("amount")).is<TaskRequest<number>>(true);
    typeOf(await task.receiveRequest("amount", { timeoutMs: 1 })).is<TaskRequest<number> | null>(true);
    const first = await task.race({ amount: task.receive("amount"), late: task.sleep("late", 1) });
    if (first.winner === "amount") typeOf(first.value).is<number>(true);
    const request: TaskRequest<number, boolean> = await task.receiveRequest("amount");
    // @ts-expect-error -- the output is a number
    const wrong: string = await task.receive("amount");

    const other = await task.receive("other");
    typeOf(other).is<unknown>(true);
    const computed = await task.receive(anyName);
    typeOf(computed).is<unknown>(true);
    typeOf(await task.receive<string>("approval")).is<string>(true);
    typeOf(await task.receive<string>("approval", { timeoutMs: 1 })).is<string | null>(true);
    typeOf(await task.receiveRequest<string, boolean>("amount")).is<TaskRequest<string, boolean>>(true);
    const inferred: boolean = await task.receive("other");
    return [title, request, wrong, inferred].length;
  },
  { messages, retry: (attempt) => attempt },
);
q.tasks.define("schema", async (_, { receive }) => typeOf(await receive("amount")).is<number>(true), {
  schema: z.string(),
  messages,
});
review.work(async (_, task) => await task.receive("amount"));

// The sender passes a schema's input.
const handle = await review.submit("a");
await handle.send("approval", { by: "ada" }, { id: "1" });
await handle.send("approval", { by: "ada", level: "high" });
await handle.send("stop");
await handle.send("other");
await handle.send("other", 1, { id: "1" });
await handle.send(anyName, 1);
// @ts-expect-error -- a wrong field
await handle.send("approval", { by: 7 });
// @ts-expect-error -- a misspelled field
await handle.send("approval", { by: "ada", levle: "high" });
// @ts-expect-error -- the output, not the input
await handle.send("amount", 1);
// @ts-expect-error -- no value
await handle.send("amount");
// @ts-expect-error -- a misspelled option
await handle.send("amount", "1", { idd: "1" });
export const total: number = await handle.request("amount", "1", { timeoutMs: 1 });
typeOf(await handle.request<number>("other", 1)).is<number>(true);
typeOf(await handle.request<number, string>("amount", "1")).is<number>(true);
// @ts-expect-error -- the output, not the input
await handle.request("amount", 1);

// Every source of a handle keeps the messages.
type Typed = TaskHandle<number, string, typeof messages>;
typeOf(review.handle("a")).is<Typed>(true);
typeOf(await review.submitAll([{ input: "a" }])).is<Typed[]>(true);
typeOf(await tx.submit(review, "a")).is<Typed>(true);
await tx.send(review.handle("a"), "amount", "1", { id: "1" });
await tx.send(review.handle("a"), "stop");
await tx.send(review.handle("a"), "other", 1);
await tx.send(q.tasks.type("plain").handle("a"), anyName, 1);
await tx.send(q.queue("audit"), "paid", { key: "a" });
// @ts-expect-error -- the input is a string
await tx.send(review.handle("a"), "amount", 1);
// @ts-expect-error -- the value is required
await tx.send(review.handle("a"), "approval");
typeOf(await tx.submitAll(review, [{ input: "a" }])).is<Typed[]>(true);
typeOf(await q.transactions.run(async (global) => await global.on(review).submit("a"))).is<Typed>(true);
typeOf(q.tasks.type<string, number, typeof messages>("review", { messages }).handle("a")).is<Typed>(true);
typeOf(q.tasks.type("review", { messages }).handle("a")).is<TaskHandle<unknown, unknown, typeof messages>>(true);
// @ts-expect-error -- the output, not the input
await q.tasks.type("review", { schema: z.string(), messages }).handle("a").send("amount", 1);
q.tasks.define("parent", async (_: null, task) => {
  typeOf(await task.call("review", review, "a")).is<number>(true);
  const child = await task.spawn("review", review, "a");
  await child.send("amount", "1");
  await child.send("other", 1);
  // @ts-expect-error -- the output, not the input
  await child.send("amount", 1);
  const untyped: ChildHandle<number> = child;
  await untyped.send("amount", 1);
  await (await task.spawn<string, number>("review", review, "a")).send("amount", 1);
});

// A handler in its own function names the messages.
async function separate(_: string, task: RunningTask<unknown, typeof messages>): Promise<number> {
  return await task.receive("amount");
}
const defineSeparate = (client: Quorate) => client.tasks.define("separate", separate, { messages });
await separate("a", mockTask({ receive: async () => 1 }));
export const module: TaskModule = { separate: { handler: separate, messages } };
await checkWorkflow(defineSeparate, {
  input: "a",
  deploy: defineSeparate,
  // @ts-expect-error -- the output, not the input
  drive: (driven) => driven.send("amount", 1),
});

// Programs that name no messages accept types, handles and contexts that have some.
export const asType: TaskType<string, number> = review;
export const asUnknown: TaskType<unknown, unknown> = q.tasks.type("review", { messages });
export const asEither: TaskType<unknown, unknown> = anyName === "" ? review : q.tasks.type<number, boolean>("other");
export const asDefinition: TaskDefinition<string, number> = review;
export const asChild: ChildTaskType<string, number> = review;
export const asHandle: TaskHandle<number> = handle;
export const asHandles: TaskHandle<unknown>[] = await review.submitAll([]);
export const annotated: TaskType<string, number> = q.tasks.type("review", { messages });
declare function resultOf<In, Out>(type: TaskType<In, Out>, input: In): Promise<Out>;
typeOf(await resultOf(review, "a")).is<number>(true);
declare function inStep(task: RunningTask): Promise<void>;
declare function withState<State>(task: RunningTask<State>): State;
q.tasks.define("helpers", async (_: null, task) => [await inStep(task), withState(task)], { messages });
declare const oldHandler: RunningTaskHandler<string, number>;
typeOf(q.tasks.define("old", oldHandler, { messages }).handle("a")).is<Typed>(true);
review.work(oldHandler);
declare const options: TaskOptions;
await q.tasks.define("options", oldHandler, options).handle("a").send("amount", 1);
await q.tasks.type<string, number>("review", { messages }).handle("a").send("amount", 1);
await q.tasks.define<string, number>("review", oldHandler, { messages }).handle("a").send("amount", 1);

// Handles with different messages mix.
const plain = q.tasks.type<string, number>("plain").handle("a");
const different = q.tasks.define("different", async (_: string) => "", { messages: { note: z.string() } }).handle("a");
[handle].push(plain);
for (const each of [handle, plain, different]) await each.send("stop");
for (const each of [handle, different]) await each.send("amount", "1");

// Without messages, a name may be generic.
export function forward<Events, Name extends keyof Events & string>(
  name: Name,
  value: Events[Name],
  task: RunningTask,
): Promise<Events[Name]> {
  void plain.send(name, value);
  return task.receive(name);
}
export const send: (name: string, value?: unknown) => Promise<unknown> = plain.send.bind(plain);

// A date as the timeout also makes the message optional.
review.work(async (_, task) => {
  await task.sleep("until", new Date());
  typeOf(await task.receive("amount", { timeoutAt: new Date() })).is<number | null>(true);
  typeOf(await task.receiveRequest("amount", { timeoutAt: new Date() })).is<TaskRequest<number> | null>(true);
  return await task.call("later", review, "a", { runAt: new Date() });
});
