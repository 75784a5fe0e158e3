import assert from "node:assert/strict";
import { test } from "node:test";
import { Session } from "../session/session.ts";
import { Semaphore } from "./semaphore.ts";
import { Participants } from "./testing/participants.ts";

test("only a session with over 1,000 semaphore names warns, and its oldest name still reports MISMATCH", async (t) => {
  const emitted = t.mock.method(process, "emitWarning", () => undefined).mock;
  const world = new Participants();
  const { source, store } = world.join();
  const use = (n: number, options = {}) =>
    world.runUntil(new Semaphore(source, `order/${n}`, { permits: 2, ...options }).run(async () => undefined));

  for (let n = 0; n < 1_000; n++) await use(n);
  await use(0);
  // The warning's remedy leaves no key, and does not count.
  const session = await world.runUntil(Session.open(store));
  await use(1_000, { session });
  await world.runUntil(session.close());
  assert.equal(world.keys("semaphore/").length, 1_000);
  assert.equal(emitted.callCount(), 0);

  for (const n of [1_001, 1_002]) await use(n);
  assert.equal(emitted.callCount(), 1);
  assert.match(JSON.stringify(emitted.calls[0]?.arguments), /order\/1001.*q\.session\(\).*QUORATE_SEMAPHORE_NAMES/);
  await assert.rejects(use(0, { permits: 3 }), { code: "MISMATCH" });
});
