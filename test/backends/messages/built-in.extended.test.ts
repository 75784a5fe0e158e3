import assert from "node:assert/strict";
import { test } from "node:test";
import { startEmbedded } from "../conformance/embedded-server.ts";
import type { MessageFixture } from "./fixture.ts";
import { Ledger } from "./ledger.ts";
import { queueConformance, topicConformance } from "./suite.ts";

const fixture: MessageFixture = {
  name: "the built-in store",
  module: new URL("../../../src/api/connect.ts", import.meta.url),
  shortSession: { sessionTtlMs: 3_000 },
  hasLocks: true,
  start: startEmbedded,
};

queueConformance(fixture);
topicConformance(fixture);

test("the soak ledger still counts a lost message when duplicates and unconfirmed messages were handled", () => {
  const ledger = new Ledger();
  const [early, lost, unconfirmed] = [ledger.next(), ledger.next(), ledger.next()];
  for (const value of [early, early, unconfirmed]) ledger.handle(value);
  for (const value of [early, lost]) ledger.confirm(value);
  assert.deepEqual(ledger.report, { sent: 3, confirmed: 2, handled: 2, duplicates: 1, missing: 1 });
  assert.throws(() => ledger.handle(3), /never sent/);
});
