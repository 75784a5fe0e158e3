import assert from "node:assert/strict";
import { test } from "node:test";
import { shutDown } from "./shutdown.ts";

test("shutdown calls storage.finish() while the replica is stopping, so that a snapshot blocked on a full disk cannot make it hang", async () => {
  const steps: string[] = [];
  const givenUp = Promise.withResolvers<void>();
  const step = (name: string) => async (): Promise<void> => void steps.push(name);
  await shutDown({
    server: { close: step("server closed") },
    replica: {
      async stop() {
        steps.push("replica stops");
        await givenUp.promise;
        steps.push("replica stopped");
      },
    },
    transport: { close: step("transport closed") },
    storage: {
      async finish() {
        steps.push("storage gives up");
        givenUp.resolve();
      },
      close: step("storage closed"),
    },
  });
  assert.deepEqual(steps, [
    "server closed",
    "replica stops",
    "storage gives up",
    "replica stopped",
    "transport closed",
    "storage closed",
  ]);
});
