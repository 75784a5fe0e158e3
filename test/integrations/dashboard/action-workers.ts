/** The workers of `actions.browser.test.ts`. As a program, it runs them on the PostgreSQL URL in its argument. */
import { randomUUID } from "node:crypto";
import { connect } from "../../../src/backends/postgres/index.ts";
import type { Quorate } from "../../../src/index.ts";

export const PATIENT = { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 600_000 };

/** Each run of a "charge" leaves a key under `runs/<id>/`, and fails unless the key `fixed/<id>` exists. */
export function startWorkers(q: Quorate): AsyncDisposable {
  const charge = async (_: unknown, { id }: { id: string }): Promise<void> => {
    await q.kv.put(`runs/${id}/${randomUUID()}`, "");
    if ((await q.kv.get(`fixed/${id}`)) === null) throw new Error("declined");
  };
  const order = q.tasks.define("order", async (_, task) => [
    await task.receive("approval"),
    await task.receive("second"),
    await task.receive("third"),
  ]);
  const workers = new AsyncDisposableStack();
  workers.use(
    q.tasks
      .define("charge", charge, { attempts: 1 })
      .start({ concurrency: 4 })
      .on("failed", () => undefined),
  );
  workers.use(order.start());
  return workers;
}

if (import.meta.main) {
  startWorkers(await connect(process.argv[2], PATIENT));
  console.log("ready");
}
