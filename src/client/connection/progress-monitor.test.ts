import assert from "node:assert/strict";
import { test } from "node:test";
import { ProgressMonitor } from "./progress-monitor.ts";
import { StoreFixture } from "./remote/testing/store-fixture.ts";

for (const [port, message] of ["refused", "writes: refused"].entries()) {
  test(`a stall warning names its activity once if the error is "${message}"`, async (t) => {
    const world = new StoreFixture();
    const emit = t.mock.method(process, "emitWarning", () => undefined);
    new ProgressMonitor(world.clock, `a:${port}`).failed("writes", new Error(message));
    await world.advance(11_000);
    assert.equal(emit.mock.calls[0].arguments[0], `a:${port}: no progress for 10 s on writes: refused`);
  });
}
