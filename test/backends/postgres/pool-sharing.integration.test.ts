/** Background work and shared statements in the pool, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Logins } from "../../../src/backends/postgres/connection/logins.ts";
import { Pool } from "../../../src/backends/postgres/connection/pool.ts";
import { StoreFixture } from "../../../src/client/connection/remote/testing/store-fixture.ts";
import { BACKGROUND_CALLER } from "../../../src/client/context/caller.ts";
import { OperationContext } from "../../../src/client/context/operation-context.ts";
import { inBackground } from "../../../src/shared/arguments/background.ts";

function fixture(size: number) {
  const world = new StoreFixture();
  const { clock } = world;
  const seen = { destroyed: 0 };
  const dial = () => ({
    connection: { isOpen: true, end: () => undefined, destroy: () => seen.destroyed++ },
    opened: Promise.resolve(),
  });
  const pool = new Pool({ name: "the server", dial, logins: new Logins(clock) }, clock, size);
  /** Resolves to how long it took, or to its error code. */
  const use = async (ms: number, { timeoutMs = 60_000, kind = "read", shares = false, ...fields } = {}) => {
    using ctx = Object.assign(
      OperationContext.forRequest(clock, { timeoutMs }, () => undefined),
      fields,
    );
    const since = clock.now();
    const work = async (_, takeWaiting) => {
      const taken = [];
      if (shares) takeWaiting?.((call) => taken.push(call) && "take");
      await new Promise<void>((done) => clock.after(ms, done));
      for (const call of taken) call.settle({ result: null });
    };
    return await pool.use(ctx, work, false, "call", kind, { isAlone: !shares }).then(
      () => Math.round(clock.now() - since),
      ({ code }) => code,
    );
  };
  return { world, seen, use };
}

for (const options of [
  { kind: "read", admission: inBackground({}) },
  { kind: "write", caller: BACKGROUND_CALLER },
]) {
  test(`slow background ${options.kind}s leave a connection to callers, and use the others`, async () => {
    const { world, use } = fixture(4);
    const background = Promise.all(Array.from({ length: 9 }, () => use(3_000, options)));
    await world.advance(2_000);
    assert.equal(await world.runUntil(use(10)), 10);
    assert.ok(Math.max(...(await world.runUntil(background))) < 11_000);
  });
}

test("a shared statement's connection is closed only when its last caller has timed out", async () => {
  for (const [ms, ...expected] of [
    [500, 510, 0],
    [5_000, "TIMEOUT", 1],
  ] as const) {
    const { world, seen, use } = fixture(1);
    const calls = [use(10), ...[100, 1_000].map((timeoutMs) => use(ms, { timeoutMs, shares: true }))];
    await world.advance(2_000);
    assert.deepEqual([...(await Promise.all(calls)), seen.destroyed], [10, "TIMEOUT", ...expected]);
  }
});
