import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { ManualClock } from "../../../shared/grpc/testing/manual-clock.ts";
import { SilenceCheck } from "./silence.ts";

const TEXT = "CALL quorate.write($1)";

/**
 * Blocks a call behind one statement for a minute, and returns after how many seconds its connection was closed.
 * @param running returns the rows of `pg_stat_activity` at a time in ms
 */
async function secondsUntilClosed(running, { bytes = 100, callers = 1, isOwnSession = true, dataUntilMs = 0 } = {}) {
  const clock = new ManualClock();
  const start = clock.now();
  const elapsed = () => clock.now() - start;
  let closedAt: number | null = null;
  const pending = { text: TEXT, bytes, heardAt: start };
  const connection = { pending, isOwnSession, client: { processID: 7 }, destroy: () => (closedAt = elapsed()) };
  const connections = { loans: () => [{ connection, callers }], distrustIdle: () => undefined, isClosed: false };
  const reserved = { send: async () => [{ rows: running(elapsed()) }, {}], query: async () => [] };
  const check = new SilenceCheck(connections, clock, (_, work) => work(reserved));
  while (elapsed() < 60_000) {
    clock.advance(250);
    if (elapsed() <= dataUntilMs) pending.heardAt = clock.now();
    check.onBlocked();
    await settle();
    if (closedAt !== null) return closedAt / 1_000;
  }
  return null;
}

const pooled = { isOwnSession: false };
const failing = (fields) => () => {
  throw Object.assign(new Error("failed"), fields);
};

for (const [rule, running, options, seconds] of [
  ["a connection whose statement is not running is closed", () => [["8", TEXT]], {}, 6],
  ["a running statement is not interrupted", () => [["7", TEXT]], {}, null],
  ["a response that is lost after a slow statement is noticed", (ms) => (ms < 20_000 ? [["7", TEXT]] : []), {}, 22],
  ["two misses in a row prove nothing", (ms) => (ms % 3_000 === 0 ? [["7", TEXT]] : []), {}, null],
  ["behind a pooler, the start of the text identifies it", () => [["8", TEXT.slice(0, 15)]], pooled, null],
  ["behind a pooler, another text does not", () => [["7", "SELECT 1"]], pooled, 6],
  ["a response that keeps arriving is not interrupted", () => [], { dataUntilMs: 30_000 }, 36],
  ["a large statement gets the time of a slow link", () => [], { bytes: 100_000 }, 22],
  ["it gets none after its callers have left", () => [], { bytes: 100_000, callers: 0 }, 6],
  ["a check that cannot see the client's sessions closes nothing", () => [[null, null]], {}, null],
  ["a check that fails closes nothing", failing({}), {}, null],
  ["a check that is denied closes nothing", failing({ code: "42501", severity: "ERROR" }), {}, null],
] as const) {
  test(rule, async () => assert.equal(await secondsUntilClosed(running, options), seconds));
}
