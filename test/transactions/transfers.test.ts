/**
 * Money goes to and fro between PostgreSQL, MariaDB and a cluster of three members, in transactions that several
 * processes coordinate, while these, the databases and the members are killed with `kill -9` or frozen. Then the books are
 * checked.
 *
 * QUORATE_TRANSFER_MINUTES (default 1) and QUORATE_CHAOS_SEED change how long and how.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import type { Quorate } from "../../src/client/api/quorate.ts";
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
/** For what is in doubt to be finished, once all is back: leases of the dead end first. */
const FINISHED_WITHIN_MS = 120_000;
/** Between two faults. */
const MAX_FAULT_INTERVAL_MS = 3_000;
/** How much must have happened at the least, a minute, on however busy a machine. */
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
    // A slow machine runs longer instead of failing the minimum counts.
    const hasEnoughLoad = ({ ledger }: Bank): boolean =>
      ledger.countCommittedAcross(2) + ledger.countCommittedAcross(3) > MINUTES * MIN_COMMITTED_PER_MINUTE &&
      ledger.count("aborted") > 0;
    for (let round = 0; performance.now() < end || !hasEnoughLoad(bank); round++) {
      await delay(random.below(MAX_FAULT_INTERVAL_MS));
      // Each has its turn once, then they come at random.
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

  test("nothing stays in doubt, and no lock is left behind", async () => {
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

  test("the total is what it was", () => {
    assert.equal(Ledger.total(contents), Ledger.TOTAL);
  });

  test("what was acknowledged is there, what was aborted is not, and each transfer is whole", (t) => {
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

  test("the load was real: transfers were made, aborted, and cut short", () => {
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
