import assert from "node:assert/strict";
import { test } from "node:test";
import { checkPeer } from "./peer.ts";

test("an unsupported peer dependency produces an error that names the version to install", () => {
  assert.throws(() => checkPeer({ Producer: {} }), { code: "FAILED_PRECONDITION", message: /too old.*npm install/ });
});
