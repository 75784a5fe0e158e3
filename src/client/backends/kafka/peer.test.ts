import assert from "node:assert/strict";
import { test } from "node:test";
import { checkNode, checkPeer } from "./peer.ts";

test("an unsupported Node.js or peer dependency produces an error that names the version to install", () => {
  for (const version of ["22.22.0", "24.6.0", "26.0.0"]) checkNode(version);
  for (const version of ["22.12.0", "23.11.0", "24.5.0"]) {
    assert.throws(() => checkNode(version), { code: "FAILED_PRECONDITION", message: new RegExp(`${version}.*22.22`) });
  }
  assert.throws(() => checkPeer({ Producer: {} }), { code: "FAILED_PRECONDITION", message: /too old.*npm install/ });
});
