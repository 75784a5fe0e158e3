/**
 * Client processes compete for a lock, a read-write lock, a semaphore and an election, and add to counters. Meanwhile,
 * clients and members are killed, paused for longer than the lease TTL, and partitioned. The tests then check the
 * history, which is recorded outside the cluster.
 *
 * QUORATE_RECIPES_MINUTES (default 1) sets the duration, and QUORATE_CHAOS_SEED sets the random seed.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/api/connect.ts";
import type { Quorate } from "../../../src/api/quorate.ts";
import type { Leader } from "../../../src/client/coordination/election.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { seeded } from "../../support/seeded.ts";
import { missingTarget } from "../../support/target.ts";
import { FAULTS } from "./nemesis.ts";
import { CLIENT_FAULTS } from "./recipes/client-faults.ts";
import { Competition, TTL_MS } from "./recipes/competition.ts";
import { findLimitViolations, findOrderViolations } from "./recipes/holdings.ts";
import { type Domain, LIMITS } from "./recipes/messages.ts";
import { PARTITION_FAULTS } from "./recipes/partition-faults.ts";

const MINUTES = Number(process.env["QUORATE_RECIPES_MINUTES"] ?? 1);
/**
 * The time limit for every competitor to use every recipe. It allows for a busy machine, and for the sessions of killed
 * clients to expire.
 */
const PROGRESS_WITHIN_MS = 120_000;
/**
 * The numbers of grants per domain, and of adds per counter kind, that the run must exceed for each minute, even on a
 * busy machine.
 */
const MIN_GRANTS = 2;
const MIN_ADDS = 10;
/** The time limit for lease expiry to free everything held by killed, paused or partitioned clients. */
const LEASES_EXPIRED_WITHIN_MS = 10 * TTL_MS;
const DOMAINS = Object.keys(LIMITS) as Domain[];
/**
 * The domains in which a larger fencing token implies a later hold. Semaphore permits are held concurrently, regardless
 * of their tokens.
 */
const ORDERED: readonly Domain[] = ["lock", "book", "office"];

const skip = missingTarget();

describe(`${MINUTES} minutes of recipes under kill -9, SIGSTOP and partitions`, {
  skip,
  timeout: (MINUTES + 8) * 60_000,
}, () => {
  const random = seeded();
  const leaders: (Leader | null)[] = [];
  const observing = new AbortController();
  const sums = { plain: new Map<string, bigint>(), "high-rate": new Map<string, bigint>() };
  let cluster: ClusterUnderTest;
  let competition: Competition;
  let q: Quorate;
  let observed: Promise<void>;

  before(async () => {
    assert.ok(MINUTES > 0, `QUORATE_RECIPES_MINUTES is ${MINUTES}: use a number above 0`);
    console.log(`chaos seed ${random.seed}`);
    cluster = await ClusterUnderTest.start({ proxied: true });
    q = await connect(cluster.endpoints);
    observed = observe();
    competition = await Competition.start(cluster, random);
    await competition.waitForProgress(PROGRESS_WITHIN_MS);
    await injectFaultsUntil(performance.now() + MINUTES * 60_000);
    await cluster.ready();
    await competition.waitForProgress(PROGRESS_WITHIN_MS);
    await competition.stop();
    await collectFinalState();
  });

  after(async () => {
    observing.abort();
    await competition?.kill();
    await q?.close({ timeoutMs: 5_000 });
    await cluster?.stop();
  });

  async function observe(): Promise<void> {
    for await (const leader of q.election("office").observe({ signal: observing.signal })) leaders.push(leader);
  }

  /**
   * Returns true once the minimum grant and add counts are exceeded and at least one add has an unknown outcome. On a
   * slow machine, the test runs longer instead of failing.
   */
  function hasEnoughLoad(): boolean {
    const { holdings, adds } = competition.resource;
    const ledgers = Object.values(adds);
    return (
      DOMAINS.every((domain) => holdings.of(domain).length > MINUTES * MIN_GRANTS) &&
      ledgers.every((ledger) => ledger.count("made") > MINUTES * MIN_ADDS) &&
      ledgers.some((ledger) => ledger.count("unknown") > 0)
    );
  }

  /**
   * Runs two concurrent sequences of faults, one against members and one against clients, until `end` has passed and
   * `hasEnoughLoad()` is true.
   */
  async function injectFaultsUntil(end: number): Promise<void> {
    const failed = new AbortController();
    const cycleFaults = async <F extends { readonly name: string }>(
      faults: readonly F[],
      first: number,
      inject: (fault: F) => Promise<string>,
    ): Promise<void> => {
      try {
        for (let round = first; (performance.now() < end || !hasEnoughLoad()) && !failed.signal.aborted; round++) {
          const fault = faults[round % faults.length] as F;
          const started = performance.now();
          const summary = await inject(fault);
          competition.assertNoViolations();
          console.log(`${fault.name}: ${summary}; ${((performance.now() - started) / 1_000).toFixed(1)} s in total`);
        }
      } finally {
        failed.abort();
      }
    };
    const memberFaults = [...FAULTS, ...PARTITION_FAULTS];
    await Promise.all([
      cycleFaults(memberFaults, random.below(memberFaults.length), async (fault) => {
        const summary = await fault.inject(cluster, random);
        await cluster.ready();
        return summary;
      }),
      cycleFaults(CLIENT_FAULTS, 0, async (fault) => await fault.inject(competition, random)),
    ]);
  }

  async function collectFinalState(): Promise<void> {
    for (const [kind, sumsOfKind] of Object.entries(sums)) {
      const ledger = competition.resource.adds[kind as keyof typeof sums];
      for (const name of ledger.counters) sumsOfKind.set(name, await q.counter(name).get());
    }
    // Wait until the observer has seen the last leadership end.
    await eventually("the election has no leader", () => assert.equal(leaders.at(-1), null), {
      withinMs: LEASES_EXPIRED_WITHIN_MS,
    });
    observing.abort();
    await observed;
  }

  test("the workload covers enough cases: every recipe was acquired, and counter additions, rejected stale writes and unknown outcomes occurred", (t) => {
    const { holdings, adds, writes, guarded, fenced } = competition.resource;
    const granted = DOMAINS.map((domain) => [domain, holdings.of(domain).length] as const);
    const refused = [...writes.values()].reduce((all, counts) => all + counts.refused, 0);
    const made = { plain: adds.plain.count("made"), highRate: adds["high-rate"].count("made") };
    const unknown = adds.plain.count("unknown") + adds["high-rate"].count("unknown");
    const counts = { granted, made, unknown, refused, writes: [...writes], guarded: guarded.length, fenced };
    t.diagnostic(JSON.stringify(counts));
    for (const [domain, count] of granted)
      assert.ok(count > MINUTES * MIN_GRANTS, `${domain} was granted ${count} times`);
    assert.ok(Math.min(made.plain, made.highRate) > MINUTES * MIN_ADDS, JSON.stringify(made));
    assert.ok(refused > 0, "no stale write was rejected");
    assert.ok(unknown > 0, "no counter addition had an unknown outcome");
    assert.ok(guarded.length > 0, "no guarded write was applied");
  });

  test("no competitor reported a violation or exited unexpectedly", () => {
    assert.deepEqual(competition.resource.violations, []);
    assert.deepEqual(competition.unexpectedExits, []);
  });

  test("no fencing token is used by two holders", () => {
    assert.deepEqual(competition.resource.holdings.duplicateTokens, []);
  });

  for (const domain of DOMAINS) {
    test(`concurrent holders never exceed the limit: ${domain}`, () => {
      assert.deepEqual(findLimitViolations(competition.resource.holdings.of(domain), LIMITS[domain]), []);
    });
  }

  for (const domain of ORDERED) {
    test(`fencing tokens increase over time: ${domain}`, () => {
      assert.deepEqual(findOrderViolations(competition.resource.holdings.of(domain), LIMITS[domain]), []);
    });
  }

  test("the fencing tokens of guarded writes never decrease in revision order", () => {
    const inOrder = competition.resource.guarded.toSorted((a, b) => a.revision - b.revision);
    for (const [index, write] of inOrder.entries()) {
      const before = inOrder[index - 1];
      assert.ok((before?.fence ?? 0) <= write.fence, `${JSON.stringify(before)} came before ${JSON.stringify(write)}`);
    }
  });

  test("an election observer receives the leaders in order", () => {
    const fences = leaders.flatMap((leader) => (leader === null ? [] : [Number(leader.fence)]));
    assert.deepEqual(
      fences,
      fences.toSorted((a, b) => a - b),
    );
    assert.ok(new Set(fences).size > MINUTES * MIN_GRANTS, `${new Set(fences).size} leaders`);
  });

  for (const kind of ["plain", "high-rate"] as const) {
    test(`${kind} counter: an acknowledged addition is applied exactly once, and an addition with an unknown outcome at most once`, (t) => {
      const ledger = competition.resource.adds[kind];
      const { faults, unknownApplied } = ledger.audit(sums[kind]);
      assert.deepEqual(faults.slice(0, 10), [], `${faults.length} faults`);
      const outcomeCounts = (["made", "not made", "unknown"] as const).map(
        (outcome) => `${outcome} ${ledger.count(outcome)}`,
      );
      t.diagnostic(`${outcomeCounts.join(", ")}, of which ${unknownApplied} were applied`);
    });
  }

  test("all wait queues are empty at the end", async () => {
    for (const prefix of ["lock/", "rw/", "semaphore/permits//line/", "election/"]) {
      await eventually(`nothing is left under ${prefix}`, async () => assert.equal(await q.kv.count({ prefix }), 0), {
        withinMs: LEASES_EXPIRED_WITHIN_MS,
      });
    }
  });
});
