/** Type tests of followers, and of the handles that a transaction returns. `npm run types` checks this file; it is never run. */
import type { InTransaction } from "../../../src/backends/postgres/in-transaction.ts";
import type { EndedTask, Quorate, RelayedSubmission, TaskHandle } from "../../../src/core.ts";
import { typeOf } from "./type-of.ts";

declare const q: Quorate;
declare const tx: InTransaction;

const alert = q.tasks.define("alert", (ended: EndedTask) => ended.id);
const count = q.tasks.define("count", (text: string) => text.length, {
  whenEnded: { failed: alert, cancelled: "alert" },
});
// @ts-expect-error A follower's input is an EndedTask.
q.tasks.type("other", { whenEnded: { failed: count } });

const unique = { key: "k", until: "finished" } as const;
typeOf(await (await tx.submit(count, "a", { id: "a" })).result()).is<number>(true);
typeOf(await tx.submit(count, "a", { unique })).is<TaskHandle<RelayedSubmission>>(true);
typeOf(await tx.submitAll(count, [{ input: "a", unique }])).is<TaskHandle<RelayedSubmission>[]>(true);
typeOf(await (await tx.submitAll(count, [{ input: "a" }]))[0]?.result()).is<number | undefined>(true);
const mixed = await tx.submitAll(count, [{ input: "a" }, { input: "b", unique }]);
typeOf(await mixed[0]?.result()).is<number | RelayedSubmission | undefined>(true);
