import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { encodeCommand } from "./command.ts";
import { Keyspace } from "./keyspace.ts";
import { command } from "./testing/arbitraries.ts";
import { bytesOf } from "./testing/driver.ts";

test("applying commands without building transaction responses gives the same outcomes, state and metrics as with responses", async () => {
  await fc.assert(
    fc.property(fc.array(command, { minLength: 30, maxLength: 60 }), (commands) => {
      const [responding, silent] = [new Keyspace(), new Keyspace()];
      for (const bytes of commands.map(encodeCommand)) {
        const full = responding.apply(bytes);
        const expected = full.type === "txn" ? { ...full, result: { ...full.result, responses: [] } } : full;
        assert.deepEqual(silent.apply(bytes, false), expected);
      }
      assert.deepEqual(bytesOf(silent.freeze()), bytesOf(responding.freeze()));
      assert.deepEqual(silent.counts, responding.counts);
    }),
  );
});
