/** Checks that each reader of a stored result has the type of what is stored. `npm run types` checks this file; it is never run. */
import {
  type ChildHandle,
  type Quorate,
  type RunningTask,
  type StoreBarrier,
  type Stored,
  saga,
  type TaskDefinition,
  type TaskHandle,
  type TaskStatus,
  type TaskType,
  tcc,
} from "quorate";
import { checkWorkflow } from "quorate/testing";
import { typeOf } from "./type-of.ts";

declare const q: Quorate;
declare const task: RunningTask;
declare class Money {
  plus(other: Money): Money;
  toJSON(): string;
}

const fee = q.tasks.define("fee", async (_sku: string) => new Money());

typeOf(await task.step("sync", () => new Money())).is<string>(true);
typeOf(await task.step("async", async () => ({ fee: new Money() }))).is<{ fee: string }>(true);
// @ts-expect-error The result has no methods.
(await task.step("fee", () => new Money())).plus(new Money());
typeOf(await task.call("fee", fee, "a")).is<string>(true);
typeOf(await task.spawn("fee", fee, "a")).is<ChildHandle<string>>(true);
typeOf(await task.race([task.step("a", () => new Money()), task.call("b", fee, "a")])).is<string>(true);
typeOf(await fee.run("a")).is<string>(true);

const handle = await fee.submit("a");
typeOf(await handle.result()).is<string>(true);
typeOf((await handle.step<Money>("fee"))?.result).is<string | undefined>(true);
const status = await handle.status({ details: true });
if (status.state === "done") typeOf(status.result).is<string>(true);
const { outcome } = await checkWorkflow(() => fee, { input: "a" });
if (outcome.state === "done") typeOf(outcome.result).is<string>(true);

// A worker's handler returns the instance, and its event has that value.
fee.work(() => new Money()).on("completed", ({ result }) => typeOf(result).is<Money>(true));

saga<null>()
  .step("a", { run: () => new Money(), compensate: (_, { output }) => typeOf(output).is<string | null>(true) })
  .parallel({ b: { run: async () => new Money() }, c: { run: () => 1 } })
  .step("d", {
    run: (_, { outputs: { a, b, c } }) => typeOf({ a, b, c }).is<{ a: string; b: string; c: number }>(true),
  });
tcc<null>().service("a", {
  try: () => new Money(),
  confirm: (_, { output }) => typeOf(output).is<string | null>(true),
  cancel: () => undefined,
});
declare const barrier: StoreBarrier;
const once = await barrier.once("key", () => new Money());
if (once.did === "done") typeOf(once.result).is<Money>(true);
if (once.did === "duplicate") typeOf(once.result).is<string>(true);

// The expected type still keeps the literals of a step's result.
type Decision = { state: "approved"; by: [string, number] } | { state: "rejected" };
export const decision: Decision = await task.step("a", async () => ({ state: "approved", by: ["ann", 1] }));
q.tasks.type<null, Decision>("decide").work((_, { step }) => step("a", () => ({ state: "rejected" })));

// Types and handles can still be widened, and not narrowed.
handle satisfies TaskHandle<unknown>;
status satisfies TaskStatus<unknown>;
fee satisfies TaskType<string, unknown>;
fee satisfies TaskDefinition<string, unknown>;
declare const wide: TaskHandle<{ id: number; name: string }>;
wide satisfies TaskHandle<{ id: number }>;
// @ts-expect-error The result lacks a field.
wide satisfies TaskHandle<{ id: number; age: number }>;
declare const untyped: TaskHandle<unknown>;
// @ts-expect-error The result is unknown.
untyped satisfies TaskHandle<number>;

// Generic wrappers return `Stored<T>`, without a cast.
async function logged<T>(name: string, run: () => Promise<T>): Promise<Stored<T>> {
  const result = await task.step(name, run);
  task.log(name);
  return result;
}
function run<In, Out>(type: TaskType<In, Out>, input: In, isChild: boolean): Promise<Stored<Out>> {
  return isChild ? task.call("child", type, input) : type.run(input);
}
async function results<Out>(handles: readonly TaskHandle<Out>[]): Promise<Stored<Out>[]> {
  return await Promise.all(handles.map((each) => each.result()));
}
typeOf(await logged("a", async () => new Money())).is<string>(true);
typeOf(await run(fee, "a", true)).is<string>(true);
typeOf(await results([handle])).is<string[]>(true);
export async function idOf<Row extends { id: string }>(load: () => Promise<Row>): Promise<string> {
  return (await task.step("load", load)).id;
}
// @ts-expect-error A `T` may be an instance.
export const untrue = <T>(value: T): Promise<T> => task.step("a", () => value);
