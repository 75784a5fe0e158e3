/** Runs `npm run example auction` with faults, and a copy that loses money. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LIMIT, startSystem } from "./system-run.ts";

test("the auction passes its check, while servers and stores are killed, frozen and replaced", LIMIT, async (t) => {
  const output = await startSystem(t, "auction", 5, ["--faults", "--seconds", "0"]).exited(0);
  for (const fault of ["kill", "freeze", "redeploy"])
    assert.match(output, new RegExp(`${fault} auction-\\d.*${fault} \\w+-store`, "s"));
  assert.match(output, /[1-9]\d* bids were answered.*stored once.*exact, after [1-9]\d* payments across stores/s);
});

test("the check fails if a deposit is dropped", LIMIT, async (t) => {
  const NODE_OPTIONS = `--import=${import.meta.resolve("./auction-dropped-deposit.ts")}`;
  const output = await startSystem(t, "auction", 5, ["--seconds", "0"], { NODE_OPTIONS }).exited(1);
  assert.match(output, /wrong result: the total: got 3\d{4}, expected 40000/);
});
