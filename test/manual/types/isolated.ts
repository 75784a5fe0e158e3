/** Checked by the compiler, never run: an isolated handler keeps the types of its module's export. */
import type { Quorate, RunningTask, TaskModule } from "../../../src/index.ts";
import {
  type IsolatedMessage,
  type IsolatedStep,
  type IsolatedTask,
  isolated,
} from "../../../src/integrations/isolated/index.ts";

declare const q: Quorate;
declare const url: URL;

const count = isolated<(text: string, task: IsolatedTask<{ at: number }>) => Promise<number>>(url);
const type = q.tasks.define("count", count);
(await (await type.submit("a")).result()) satisfies number;
// @ts-expect-error the input is a string
await type.submit(1);
// @ts-expect-error the result is a number
q.tasks.type<string, string>("count").work(count);
q.tasks.type<string, number>("count").work(count);
({ count, untyped: { handler: isolated(url) } }) satisfies TaskModule;

// @ts-expect-error a child has no steps
isolated<(text: string, task: RunningTask) => number>(url);

const inStep = isolated<(text: string, step: IsolatedStep) => number>(url, { kind: "step" });
q.tasks.define("flow", async (text: string, task) => {
  (await task.step("a", (step) => inStep(text, step))) satisfies number;
  // @ts-expect-error the kind is "task"
  await task.step("b", (step) => count(text, step));
});

q.queue("texts").process(isolated<(message: IsolatedMessage<string>) => void>(url, { kind: "message" }));
q.queue("texts").process(isolated(url, { kind: "message" }));
// @ts-expect-error the values are strings
q.queue("texts").process(isolated<(message: IsolatedMessage<number>) => void>(url, { kind: "message" }));
// @ts-expect-error the kind is "task"
q.queue("texts").process(count);
