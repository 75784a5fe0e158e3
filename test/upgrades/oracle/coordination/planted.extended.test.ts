/** Plants regressions in the working tree with wrappers, and checks that the first seeds find each one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { comparison, putOp, putRequest, rangeRequest } from "../../../../src/client/kv/requests.ts";
import type { Quorate } from "../../../../src/index.ts";
import { TREE } from "../../deployments/version.ts";
import { loadVersion, type Version } from "../workflows/version.ts";
import { findUnlisted, report, shrunk } from "./compare.ts";
import { scenarioOf } from "./scenario.ts";

/** The gate's sample has as many. */
const MAX_SEED = 100;

// Limiters with different settings cause warnings.
process.removeAllListeners("warning");

type Plant = (q: Quorate) => void;

function pause({ store }: Quorate, ms: number): Promise<void> {
  return new Promise((resolve) => store.clock.after(ms, resolve));
}

/** Replaces a method with a function that gets the original first. */
function wrap(owner: object, method: string, wrapper: (original, ...rest) => unknown): void {
  const original = owner[method].bind(owner);
  owner[method] = (...rest) => wrapper(original, ...rest);
}

function wrapGuardedPuts(q: Quorate, wrapper: (held, put, ...rest) => unknown): void {
  wrap(q, "guard", (guard, held) => {
    const guarded = guard(held);
    wrap(guarded, "put", (...rest) => wrapper(held, ...rest));
    return guarded;
  });
}

const comparesHeldKey: Plant = (q) =>
  wrapGuardedPuts(q, async ({ key: heldKey }, put, key, value, options) => {
    const read = async () => (await q.store.range(rangeRequest(heldKey))).kvs[0]?.modRevision ?? 0;
    const endsAt = q.store.clock.now() + 1_000;
    // Only a leader's key changes, so other writes keep their single request.
    while (heldKey.startsWith("election/") && options.timeoutMs >= 1_000 && q.store.clock.now() < endsAt) {
      const compare = [comparison(heldKey, { modRevision: await read() })];
      if ((await q.store.txn({ compare, success: [], failure: [] })).succeeded) break;
    }
    return await put(key, value, options);
  });

const rewritesHeldKey: Plant = (q) =>
  wrapGuardedPuts(q, (held, put, ...rest) =>
    put(...rest).catch(async (error) => {
      const [kv] = error.code === "OUTCOME_UNKNOWN" ? (await q.store.range(rangeRequest(held.key))).kvs : [];
      if (kv !== undefined) await q.store.put(putRequest(kv.key, kv.value, kv.lease));
      throw error;
    }),
  );

const revokesOpenWindow: Plant = ({ store }) =>
  wrap(store, "txn", async (txn, request, options) => {
    const endsAt = store.clock.now() + (options?.timeoutMs ?? Infinity);
    const reply = await txn(request, options);
    const opened = request.success.find((op) => op.type === "put" && op.request.key.includes("window-settings"));
    if (opened && reply.succeeded && store.clock.now() > endsAt) await store.revokeLease(opened.request.lease);
    return reply;
  });

const sharesLeases: Plant = ({ store }) => {
  const inFlight = new Map<number, Promise<unknown>>();
  wrap(store, "grantLease", (grant, ttl, ...rest) =>
    inFlight.getOrInsertComputed(ttl, () => grant(ttl, ...rest).finally(() => inFlight.delete(ttl))),
  );
};

const starvesRaisedLimit: Plant = (q) =>
  wrap(q, "rateLimiter", (rateLimiter, name, options) => {
    const limiter = rateLimiter(name, options);
    if (options.limit > 10_000) wrap(limiter, "tryAcquire", (tryAcquire) => pause(q, 300).then(() => tryAcquire()));
    return limiter;
  });

const needsAnotherPrefix: Plant = (q) =>
  wrapGuardedPuts(q, async (_held, put, ...rest) => {
    await q.store.txn({ compare: [], success: [], failure: [putOp("order/", "")] });
    return await put(...rest);
  });

const refusesLate: Plant = (q) =>
  wrap(q.services, "register", (register, ...rest) =>
    register(...rest).catch(async (error) => {
      if (error.code === "TAKEN") await pause(q, 1_000);
      throw error;
    }),
  );

const releasesBeforeSave: Plant = (q) =>
  wrap(q, "partitions", (partitions, ...rest) => {
    const set = partitions(...rest);
    wrap(set, "own", (own, handler, options) => own((owned) => void handler(owned).catch(() => {}), options));
    return set;
  });

const polls: Plant = (q) =>
  wrap(q.store, "watch", (watch, request, options) => {
    const poll = () =>
      q.store.range(rangeRequest(request.key)).then(
        () => pause(q, 200).then(poll),
        () => {},
      );
    void poll();
    return watch(request, options);
  });

const PLANTED: readonly (readonly [string, Plant, RegExp])[] = [
  ["a guarded write starves beside proclaim()", comparesHeldKey, /^lead: ms of write/],
  ["a cancelled write announces the leader again", rewritesHeldKey, /^observe: leaders/],
  ["a late response ends an open window", revokesOpenWindow, /^exhaust: end.*admits too many/s],
  ["limiters that share a lease fail their documented role", sharesLeases, /^admit: end.*PERMISSION_DENIED/s],
  ["a raised limit starves at a busy limiter", starvesRaisedLimit, /^hammer: ms for each call/],
  ["a guarded write needs an undocumented prefix", needsAnotherPrefix, /^(lock|lead): write.*PERMISSION_DENIED/s],
  ["a taken ID is refused late", refusesLate, /^register: ms of register \(/],
  ["a partition moves before its owner has saved", releasesBeforeSave, /^partition \d/],
  ["a watcher polls", polls, /^requests/],
];

function planted(tree: Version, plant: Plant): Version {
  class Planted extends tree.core.Quorate {
    constructor(...parameters: ConstructorParameters<typeof Quorate>) {
      super(...parameters);
      plant(this);
    }
  }
  return { ...tree, name: "the changed tree", core: { ...tree.core, Quorate: Planted } };
}

for (const [title, plant, symptom] of PLANTED) {
  test(`finds that ${title}`, async (t) => {
    const tree = await loadVersion(TREE);
    const pair = { older: tree, newer: planted(tree, plant) };
    for (let seed = 1; seed <= MAX_SEED; seed++) {
      const finding = (await findUnlisted(pair, scenarioOf(seed))).find((each) => symptom.test(report(pair, [each])));
      if (finding === undefined) continue;
      const [smallest] = await shrunk(pair, finding);
      t.diagnostic(`seed ${seed}: ${smallest.scenario}`);
      assert.ok(JSON.parse(smallest.scenario).script.length <= 3, smallest.scenario);
      return;
    }
    assert.fail(`no seed up to ${MAX_SEED} finds it`);
  });
}
