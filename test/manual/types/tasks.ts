/** Type tests of tasks and schedules. `npm run types` checks this file; it is never run. */
import { z } from "zod";
import { structured } from "../../../src/client/codec/index.ts";
import type { Quorate, TaskCompleted, TaskDetails, TaskHandle, TaskType, TaskWorker } from "../../../src/core.ts";
import { typeOf } from "./type-of.ts";

declare const q: Quorate;

interface Reminder {
  readonly at: Date;
}

const remind = q.tasks.define("remind", async ({ at }: Reminder) => at.getTime(), { codec: structured() });
const resize = q.tasks.define("resize", ({ width }) => String(width), {
  schema: z.object({ width: z.number().default(640) }),
  codec: structured(),
});
const ping = q.tasks.define("ping", () => undefined);

typeOf(await remind.run({ at: new Date() }, { id: "a", timeoutMs: 1_000 })).is<number>(true);
typeOf(await resize.run({})).is<string>(true);
typeOf(await q.tasks.type<string, boolean>("check").run("a")).is<boolean>(true);
// @ts-expect-error The input is a reminder.
await remind.run("tomorrow");

// Worker events have the handler's result type.
remind.start().on("completed", ({ result }) => typeOf(result).is<number>(true));
resize.work(() => "").on("completed", ({ result }) => typeOf(result).is<string>(true));
q.tasks
  .define("object", (input: Reminder) => input)
  .start()
  .on("completed", ({ result }) => typeOf(result).is<Reminder>(true));
// @ts-expect-error The result is a number.
remind.start().off("completed", (event: TaskCompleted<string>) => event);

// Details have the submitted input's type, which for a schema is its input.
const details = { details: true } as const;
typeOf((await (await remind.submit({ at: new Date() })).status(details)).input).is<Reminder | undefined>(true);
typeOf((await remind.handle("a").status(details)).input).is<Reminder | undefined>(true);
for (const handle of await resize.submitAll([])) {
  typeOf((await handle.status(details)).input).is<{ width?: number | undefined } | undefined>(true);
}

// A schedule's input has the type of its task's input.
await q.schedules.put("a", { cron: "@daily", timeZone: "UTC", task: remind, input: { at: new Date() }, missed: "all" });
await q.schedules.put("a", { everyMs: 1_000, task: resize, input: {} });
await q.schedules.put("a", { everyMs: 1_000, task: ping });
await q.schedules.put("a", { everyMs: 1_000, task: "remind", input: "anything" });
// @ts-expect-error The input has the wrong type.
await q.schedules.put("a", { everyMs: 1_000, task: remind, input: { at: "today" } });
// @ts-expect-error The input is required.
await q.schedules.put("a", { everyMs: 1_000, task: remind });
// @ts-expect-error A wider input must not widen the task's type.
await q.schedules.put("a", { everyMs: 1_000, task: remind, input: {} });
for (const schedule of await q.schedules.list()) typeOf(schedule.task).is<string>(true);

// Code that omits the input and result type parameters still compiles.
export const workers: TaskWorker[] = [remind.start(), resize.start()];
export const handles: TaskHandle<number>[] = [remind.handle("a")];
export const status: TaskDetails<number> = await remind.handle("a").status(details);
export const types: TaskType<unknown, unknown>[] = [remind, resize, ping];
remind.start().on("completed", (event: TaskCompleted) => event.result);
const inferredWorkers = [remind.start()];
inferredWorkers.push(resize.start());
const inferredHandles = [remind.handle("a")];
inferredHandles.push(...handles, q.tasks.type<string, number>("other").handle("a"));
