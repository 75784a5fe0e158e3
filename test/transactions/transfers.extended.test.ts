/**
 * Chaos test for distributed transactions. Several worker processes coordinate transfers between accounts in
 * PostgreSQL, MariaDB and a three-member cluster. Meanwhile workers, databases and members are killed with `kill -9`,
 * and workers are paused. At the end, the accounts are checked against the outcomes that the workers reported.
 *
 * QUORATE_TRANSFER_MINUTES (default 1) sets the duration, and QUORATE_CHAOS_SEED sets the random seed.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { Quorate } from "../../src/api/quorate.ts";
import { eventually } from "../support/eventually.ts";
import { MARIADB } from "../support/mariadb-server.ts";
import { POSTGRES } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { seeded } from "../support/seeded.ts";
import type { AnyParticipant } from "./participants/participant-at.ts";
import { Bank } from "./transfers/bank.ts";
import { FAULTS } from "./transfers/faults.ts";
import { type Contents, Ledger } from "./transfers/ledger-check.ts";
import type { ParticipantName } from "./transfers/messages.ts";

const MINUTES = Number(process.env["QUORATE_TRANSFER_MINUTES"] ?? 1);
/**
 * Time allowed to resolve in-doubt transactions after the last fault. The leases of killed workers must expire first.
 */
const FINISHED_WITHIN_MS = 120_000;
/** Maximum pause between two faults. */
const MAX_FAULT_INTERVAL_MS = 3_000;
/** Minimum number of committed multi-participant transfers per minute. Low enough for a heavily loaded machine. */
const MIN_COMMITTED_PER_MINUTE = 20;

const skip = missing(POSTGRES) || missing(MARIADB);

describe(`${MINUTES} minutes of transfers under kill -9`, { skip, timeout: (MINUTES + 12) * 60_000 }, () => {
  const random = seeded();
  const faultCounts = new Map<string, number>();
  let bank: Bank;
  let auditor: { readonly q: Quorate; readonly participants: readonly AnyParticipant[] };
  let contents: ReadonlyMap<ParticipantName, Contents>;

  before(async () => {
    assert.ok(MINUTES > 0, `QUORATE_TRANSFER_MINUTES is ${MINUTES}: use a number above 0`);
    console.log(`chaos seed ${random.seed}`);
    bank = await Bank.open(random);
    const end = performance.now() + MINUTES * 60_000;
    const first = random.below(FAULTS.length);
    // On a slow machine, the test runs longer instead of failing to reach the minimum counts.
    const hasEnoughLoad = ({ ledger }: Bank): boolean =>
      ledger.countCommittedAcross(2) + ledger.countCommittedAcross(3) > MINUTES * MIN_COMMITTED_PER_MINUTE &&
      ledger.count("aborted") > 0;
    for (let round = 0; performance.now() < end || !hasEnoughLoad(bank); round++) {
      await delay(random.below(MAX_FAULT_INTERVAL_MS));
      // Inject every fault once, then choose faults at random.
      const fault = round < FAULTS.length ? FAULTS[(first + round) % FAULTS.length] : random.pick(FAULTS);
      if (fault === undefined) throw new Error("there are no faults");
      const started = performance.now();
      const description = await fault.inject(bank, random);
      await bank.cluster.ready();
      bank.assertNoErrors();
      faultCounts.set(fault.name, (faultCounts.get(fault.name) ?? 0) + 1);
      const took = ((performance.now() - started) / 1_000).toFixed(1);
      console.log(
        `${fault.name}: ${description}; ${took} s in all, ${bank.ledger.count("committed")} transfers made so far`,
      );
    }
    await bank.stopWorkers();
    auditor = await bank.connectAuditor();
  });

  after(async () => {
    await auditor?.q.close({ timeoutMs: 5_000 });
    for (const participant of auditor?.participants ?? []) await participant.close();
    await bank?.close();
  });

  test("no transaction stays in doubt, and no lock is left behind", async () => {
    await eventually(
      "all transactions have finished",
      async () => {
        await auditor.q.transactions.recover();
        assert.deepEqual(await bank.leftovers(auditor.q), []);
      },
      { withinMs: FINISHED_WITHIN_MS, everyMs: 500 },
    );
    for (const participant of auditor.participants) {
      assert.deepEqual(await participant.inDoubt({ timeoutMs: 30_000 }), [], participant.name);
    }
    contents = await bank.contents(auditor.q);
  });

  test("the total balance is unchanged", () => {
    assert.equal(Ledger.total(contents), Ledger.TOTAL);
  });

  test("acknowledged transfers are applied, aborted transfers are not, and every transfer is atomic", (t) => {
    const { ledger } = bank;
    const violations = ledger.findViolations(contents);
    const outcomes = ["committed", "aborted", "unknown", null] as const;
    t.diagnostic(outcomes.map((outcome) => `${outcome ?? "worker killed"} ${ledger.count(outcome)}`).join(", "));
    t.diagnostic(
      `committed across 1, 2, 3 participants: ${[1, 2, 3].map((participantCount) => ledger.countCommittedAcross(participantCount)).join(", ")}`,
    );
    t.diagnostic(JSON.stringify(Object.fromEntries([...ledger.reasons].sort(([, a], [, b]) => b - a).slice(0, 20))));
    t.diagnostic(JSON.stringify(Object.fromEntries(faultCounts)));
    assert.deepEqual(violations.slice(0, 10), [], `${violations.length} violations`);
  });

  test("the workload included committed, aborted and interrupted transfers", () => {
    const { ledger } = bank;
    assert.deepEqual(bank.unexpectedErrors, []);
    assert.ok(
      ledger.countCommittedAcross(2) + ledger.countCommittedAcross(3) > MINUTES * MIN_COMMITTED_PER_MINUTE,
      `${ledger.countCommittedAcross(2)} transfers`,
    );
    assert.ok(ledger.count("aborted") > 0, "no transfer was aborted");
    const killed = [...faultCounts.keys()].some((name) => /worker/.test(name) && /kill/.test(name));
    assert.ok(!killed || ledger.count(null) > 0, "no worker was killed during a transfer");
  });
});
