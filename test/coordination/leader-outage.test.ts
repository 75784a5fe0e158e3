/** The option `retryOnOutage` of `keepLeading`, on a store and on a driver, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/api/quorate.ts";
import { FakeWorld, sleep } from "../../src/client/drivers/testing/fake-backend.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { logOf } from "../../src/shared/arguments/warning.ts";

process.removeAllListeners("warning");
const errorOf = (code) => new QuorateError(code, GrpcStatus.unavailable, `a call failed with ${code}`);

function candidate(kind, options = {}, world = new FakeWorld()) {
  const { store } = world.client();
  const { q, backend } = kind === "driver" ? world.connect({}) : { q: new Quorate(store, options), backend: store };
  const warnings: string[] = [];
  const ignore = () => undefined;
  const warn = (...entry) => void warnings.push(JSON.stringify(entry));
  logOf(backend.clock).attach({ debug: ignore, info: ignore, error: ignore, warn });
  const [election, value] = kind === "ranked" ? [q.rankedElection("a"), { number: 1 }] : [q.election("a"), "me"];
  const keep = (lead, given?) => election.keepLeading(lead, value, given);
  return { world, q, store, keep, warned: () => warnings.filter((each) => each.includes("QUORATE_LEADER_ERROR")) };
}

/** A callback that throws each error in one term, and returns in the next. */
function failingWith(...errors) {
  return async () => {
    if (errors.length > 0) throw errors.shift();
  };
}

for (const kind of ["plain", "ranked", "driver"]) {
  test(`${kind}: each error of an outage gives a warning and a new term`, async () => {
    const { world, keep, warned } = candidate(kind);
    const codes = ["UNAVAILABLE", "NO_LEADER", "TIMEOUT", "OUTCOME_UNKNOWN"];
    const fail = failingWith(...codes.map(errorOf));
    const terms = [];
    const lead = async (leadership, signal) => {
      assert.ok(terms.every((term) => term.signal.aborted && term.fence < leadership.fence));
      terms.push({ fence: leadership.fence, signal });
      await fail();
    };
    await world.runUntil(keep(lead));
    assert.equal(terms.length, codes.length + 1);
    assert.deepEqual(
      warned().map((warning) => /campaigns again.*?failed with (\w+)/.exec(warning)?.[1]),
      codes,
    );
  });

  test(`${kind}: other errors reject, and so does an outage with retryOnOutage: false`, async () => {
    const { world, keep, warned } = candidate(kind);
    for (const [error, options] of [
      [errorOf("INVALID_ARGUMENT")],
      [Object.assign(new Error("another library"), { code: "TIMEOUT" })],
      [new Error("wrapped", { cause: errorOf("TIMEOUT") })],
      [errorOf("TIMEOUT"), { retryOnOutage: false }],
    ])
      await assert.rejects(world.runUntil(keep(failingWith(error), options)), (thrown) => thrown === error);
    assert.deepEqual(warned(), []);
    await assert.rejects(world.runUntil(keep(failingWith(), { retryOnOutage: {} })), /retryOnOutage is/);
  });

  test(`${kind}: a callback that keeps failing backs off, lets others lead, and can be stopped`, async () => {
    for (const isClosed of [false, true]) {
      const { world, q, keep, warned } = candidate(kind);
      const stop = new AbortController();
      const leading = keep(() => Promise.reject(errorOf("TIMEOUT")), { signal: stop.signal });
      await world.advance(10_000);
      assert.ok(warned().length >= 10 && warned().length <= 24, `${warned().length} terms`);
      await world.runUntil(candidate(kind, {}, world).keep(failingWith()));
      await world.runUntil(Promise.all([leading, isClosed ? q.close() : stop.abort()]));
    }
  });
}

for (const kind of ["plain", "ranked"]) {
  // The outage ends before the resignation times out, after that, or after the session has expired.
  for (const outageMs of [2_000, 9_000, 60_000]) {
    test(`${kind}: a leader that reads leads again after an outage of ${outageMs} ms`, async () => {
      const { world, q, store, keep, warned } = candidate(kind, { sessionTtlMs: 30_000 });
      let terms = 0;
      const lead = async (_, signal) => {
        if (++terms === 1) store.faults.refuse(outageMs);
        await q.kv.get("position", { signal, timeoutMs: 1_000 });
        // The late resignation of the first term must not end this one.
        await sleep(world.clock, 10_000);
        assert.equal(await q.kv.count({ prefix: "election/" }), 1);
      };
      await world.runUntil(keep(lead));
      assert.deepEqual([terms, warned().length], [2, 1]);
    });
  }
}
