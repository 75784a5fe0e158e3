/** Type tests of the workflow context and its checker. `npm run types` checks this file; it is never run. */
import type { Quorate } from "../../../src/core.ts";
import { checkWorkflow } from "../../../src/testkit/index.ts";
import { typeOf } from "./type-of.ts";

const define = (q: Quorate) =>
  q.tasks.define("order", async (sku: string, task) => {
    const child = await task.spawn("ship", q.tasks.type<string, boolean>("ship"), sku);
    const first = await task.race({ shipped: child.result(), note: task.receive<string>("note") });
    if (first.winner === "shipped") typeOf(first.value).is<boolean>(true);
    else return await task.continueWith(first.value);
    return await task.step("count", ({ attempt }) => attempt, { attempts: 2 });
  });

const { outcome } = await checkWorkflow(define, { input: "book" });
if (outcome.state === "done") typeOf(outcome.result).is<number>(true);
// @ts-expect-error The input is a string.
await checkWorkflow(define, { input: 1 });
