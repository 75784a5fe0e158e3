import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { fromConnection } from "./errors.ts";

test("a refused login shows the broker's reason, unless that quotes the secret or a part of it", () => {
  const shown = (serverErrorMessage: string, secret: string): string => {
    const error = Object.assign(new Error("failed"), { apiId: "SASL_AUTHENTICATION_FAILED", serverErrorMessage });
    return inspect(fromConnection(error, "broker:9092", secret));
  };
  assert.match(shown("Access denied", "hunter2"), /Access denied/);
  assert.doesNotMatch(shown("hunter2 is wrong", "hunter2"), /hunter2/);
  assert.doesNotMatch(shown("bad signature c2lnbmF0dXJlMTIz", "head.claims.c2lnbmF0dXJlMTIz"), /c2ln/);
});
