import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuorateError } from "../../errors.ts";
import { type Reconfiguration, Reconfigurations } from "./reconfigurations.ts";

const plan = (): Reconfiguration => ({
  change: { set: [], remove: [3n] },
  context: new Uint8Array([1]),
  isFinalOnDisk: false,
});

test("stop() rejects a proposed membership change with TIMEOUT and a queued one with SERVER_STOPPED", () => {
  const proposed: number[] = [];
  const reconfigurations = new Reconfigurations((input) => "id" in input && proposed.push(input.id));
  const errorCodes: (string | undefined)[] = [];
  const done = (error: QuorateError | null): void => void errorCodes.push(error?.code);
  reconfigurations.add(plan, done, 1_000);
  reconfigurations.add(plan, done, 1_000);
  reconfigurations.run(0, () => 7, 0);
  assert.deepEqual(proposed, [7]);
  reconfigurations.stop();
  assert.deepEqual(errorCodes, ["TIMEOUT", "SERVER_STOPPED"]);
});
