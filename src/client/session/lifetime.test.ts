import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../connection/errors.ts";
import { Lifetime } from "./lifetime.ts";

test("ending a lifetime calls its remaining listeners once, in order", () => {
  const lifetime = new Lifetime();
  const calls: string[] = [];
  const [, removeSecond] = ["first", "second", "third"].map((name) => lifetime.onEnd(() => calls.push(name)));
  removeSecond?.();
  assert.equal(lifetime.reason, null);
  lifetime.end(storeErrors.closed("a"));
  lifetime.end(storeErrors.closed("b"));
  assert.deepEqual(calls, ["first", "third"]);
});

test("a listener added after the end is called immediately with the first reason", () => {
  const lifetime = new Lifetime();
  const reason = storeErrors.closed("a");
  lifetime.end(reason);
  lifetime.end(storeErrors.closed("b"));
  let received: unknown;
  lifetime.onEnd((error) => {
    received = error;
  });
  assert.equal(received, reason);
  assert.equal(lifetime.reason, reason);
});
