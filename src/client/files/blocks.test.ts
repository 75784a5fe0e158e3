import assert from "node:assert/strict";
import { test } from "node:test";
import { hexOf, sha256 } from "./blocks.ts";

test("sha256() returns the correct digest when node:crypto is unavailable", async (t) => {
  t.mock.method(process, "getBuiltinModule", () => undefined);
  const digest = await sha256(new TextEncoder().encode("abc"));
  assert.equal(hexOf(digest), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
});
