/** Followers, collecting and replacing over HTTP. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { idle, refused, serve, working } from "./api-fixture.ts";

const DEBOUNCE = { key: "k", windowMs: 60_000, collect: { maxItems: 9 } };
const UNIQUE = { key: "k", until: "finished", onConflict: "replace" };

test("a cancellation over HTTP gets a follower", async (t) => {
  const { promise, resolve } = Promise.withResolvers();
  const cancelled = working((ended) => resolve(ended));
  const { put, post } = await serve(
    t,
    working(() => null, { whenEnded: { cancelled } }),
  );
  await put("a", { delayMs: 3_600_000, labels: { tenant: "t" } });
  await post("a/cancel", {});
  assert.partialDeepStrictEqual(await promise, { id: "a", state: "cancelled", labels: { tenant: "t" } });
});

for (const [name, value, cause] of [
  ["debounce", DEBOUNCE, /cannot be combined with debounce|unknown option "start.debounce"/],
  ["unique", UNIQUE, /unique with key "k" is not supported/],
] as const) {
  test(`${name} is refused with its cause, from a caller and from submitOptions`, async (t) => {
    const type = idle();
    const [plain, adding] = [await serve(t, type), await serve(t, type, { submitOptions: () => ({ [name]: value }) })];
    const submission = { input: [1], [name]: value };
    refused(await plain.put("a", submission), 400, /the URL's ID selects the task/);
    refused(await plain.post("a/messages/m", { value: 1, start: submission }), 400, /the URL's ID selects the task/);
    refused(await adding.put("a", { input: [1] }), 400, cause);
    refused(await adding.post("a/messages/m", { value: 1, start: { input: [1] } }), 400, cause);
    assert.equal(await type.count(), 0);
  });
}

test("whenEnded is refused in a submission", async (t) => {
  const { put } = await serve(t, idle());
  refused(await put("a", { whenEnded: { failed: "alert" } }), 400, /set it in the task type's workers/);
});
