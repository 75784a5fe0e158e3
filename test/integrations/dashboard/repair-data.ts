/** Failed workflows that accept different repairs. */
import assert from "node:assert/strict";
import { NonRetryableError, type Quorate } from "../../../src/index.ts";

/**
 * Starts a worker whose tasks reserve, register a cleanup and fail. With the input "audited", a step follows the failure,
 * and with "stuck" the cleanup fails. `released` has the IDs whose cleanup has run.
 */
export function startBookings(q: Quorate, name: string) {
  const released: string[] = [];
  const fail = (): never => {
    throw new NonRetryableError("declined");
  };
  const type = q.tasks.define(name, async (input: string, task) => {
    if (input === "plain") fail();
    await task.step("reserve", () => 1);
    task.onCancel("release", () => (input === "stuck" ? fail() : released.push(task.id)));
    try {
      await task.step("charge", fail);
    } finally {
      if (input === "audited") await task.step("audit", () => 2);
    }
  });
  const worker = type.start({ concurrency: 4 }).on("failed", () => undefined);
  return {
    type,
    released,
    async failed(id: string, input = "") {
      const handle = await type.submit(input, { id });
      await assert.rejects(handle.result(), { code: "TASK_FAILED" });
      return handle;
    },
    [Symbol.asyncDispose]: () => worker[Symbol.asyncDispose](),
  };
}
