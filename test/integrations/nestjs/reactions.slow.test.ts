import assert from "node:assert/strict";
import { test } from "node:test";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { getTaskToken, ProcessTask, QuorateModule, Scheduled } from "../../../src/integrations/nestjs/index.ts";
import { eventually } from "../../support/eventually.ts";
import { createClient, decorate, startApplication } from "./fixture.ts";

test("a decorator or a registration names followers, and an injected type collects and replaces", async (t) => {
  const client = await createClient(t);
  const codec = encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, 7).toString("base64") }] });
  const followed: string[] = [];
  class Jobs {
    digest(items) {
      throw new Error(`cannot mail ${items.join("+")}`);
    }
    remind() {}
    alert({ type, state, reason }) {
      followed.push(`${type} ${state} ${reason?.includes("cannot mail 1+2")}`);
    }
  }
  // The encrypted follower is declared after the type that needs it.
  decorate(Jobs, {
    digest: ProcessTask("digest", { codec, attempts: 1, whenEnded: { failed: "alert" } }),
    remind: ProcessTask("reminder"),
    alert: ProcessTask("alert", { codec }),
  });
  const imports = [QuorateModule.registerTask({ name: "reminder", whenEnded: { cancelled: "alert" } })];
  await using app = await startApplication({ imports, providers: [Jobs] }, { client });

  const debounce = { key: "user", windowMs: 200, collect: { maxItems: 9 } };
  await Promise.all([1, 2].map((item) => client.tasks.type("digest", { codec }).submit([item], { debounce })));
  const unique = { key: "booking", until: "finished", onConflict: "replace" };
  for (const input of [1, 2]) await app.get(getTaskToken("reminder")).submit(input, { unique, delayMs: 3_600_000 });
  const expected = ["digest failed true", "reminder cancelled undefined"];
  await eventually("both followers run", () => assert.deepEqual(followed.toSorted(), expected), { withinMs: 60_000 });
});

test("@Scheduled refuses the options with their cause", () => {
  for (const [options, message] of [
    [{ whenEnded: { failed: "alert" } }, /set it in the task type's workers/],
    [{ debounce: { key: "k", windowMs: 1, maxWaitMs: 1 } }, /each occurrence is a task with its own ID/],
    [{ unique: { key: "k", until: "finished", onConflict: "replace" } }, /not supported in a schedule/],
  ] as const)
    assert.throws(() => Scheduled("hourly", { everyMs: 3_600_000, ...options }), { code: "INVALID_ARGUMENT", message });
});
