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
import { Books, type Contents } from "./transfers/ledger-check.ts";
import type { Place } from "./transfers/messages.ts";

const MINUTES = Number(process.env["QUORATE_TRANSFER_MINUTES"] ?? 1);
/** For what is in doubt to be finished, once all is back: leases of the dead end first. */
const FINISHED_WITHIN_MS = 120_000;
/** Between two faults. */
const LONGEST_PEACE_MS = 3_000;
/** How much must have happened at the least, a minute, on however busy a machine. */
const LEAST_COMMITTED = 20;

const skip = missing(POSTGRES) || missing(MARIADB);

describe(`${MINUTES} minutes of transfers under kill -9`, { skip, timeout: (MINUTES + 12) * 60_000 }, () => {
  const random = seeded();
  const struck = new Map<string, number>();
  let bank: Bank;
  let auditor: { readonly q: Quorate; readonly participants: readonly AnyParticipant[] };
  let contents: ReadonlyMap<Place, Contents>;

  before(async () => {
    assert.ok(MINUTES > 0, `QUORATE_TRANSFER_MINUTES is ${MINUTES}: use a number above 0`);
    console.log(`chaos seed ${random.seed}`);
    bank = await Bank.open(random);
    const end = performance.now() + MINUTES * 60_000;
    const first = random.below(FAULTS.length);
    // A slow machine runs longer instead of failing the minimum counts.
    const hasEnoughLoad = ({ books }: Bank): boolean =>
      books.countOver(2) + books.countOver(3) > MINUTES * LEAST_COMMITTED && books.count("aborted") > 0;
    for (let turn = 0; performance.now() < end || !hasEnoughLoad(bank); turn++) {
      await delay(random.below(LONGEST_PEACE_MS));
      // Each has its turn once, then they come at random.
      const fault = turn < FAULTS.length ? FAULTS[(first + turn) % FAULTS.length] : random.pick(FAULTS);
      if (fault === undefined) throw new Error("there are no faults");
      const started = performance.now();
      const did = await fault.strike(bank, random);
      await bank.cluster.ready();
      bank.assertWell();
      struck.set(fault.name, (struck.get(fault.name) ?? 0) + 1);
      const took = ((performance.now() - started) / 1_000).toFixed(1);
      console.log(`${fault.name}: ${did}; ${took} s in all, ${bank.books.count("committed")} transfers made so far`);
    }
    await bank.stopWork();
    auditor = await bank.auditor();
  });

  after(async () => {
    await auditor?.q.close({ timeoutMs: 5_000 });
    for (const participant of auditor?.participants ?? []) await participant.close();
    await bank?.close();
  });

  test("nothing stays in doubt, and no lock is left behind", async () => {
    await eventually(
      "all is finished",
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
    assert.equal(Books.total(contents), Books.TOTAL);
  });

  test("what was acknowledged is there, what was aborted is not, and each transfer is whole", (t) => {
    const { books } = bank;
    const faults = books.faults(contents);
    const fates = ["committed", "aborted", "unknown", null] as const;
    t.diagnostic(fates.map((fate) => `${fate ?? "worker killed"} ${books.count(fate)}`).join(", "));
    t.diagnostic(`committed over 1, 2, 3 places: ${[1, 2, 3].map((places) => books.countOver(places)).join(", ")}`);
    t.diagnostic(JSON.stringify(Object.fromEntries([...books.reasons].sort(([, a], [, b]) => b - a).slice(0, 20))));
    t.diagnostic(JSON.stringify(Object.fromEntries(struck)));
    assert.deepEqual(faults.slice(0, 10), [], `${faults.length} faults`);
  });

  test("the load was real: transfers were made, aborted, and cut short", () => {
    const { books } = bank;
    assert.deepEqual(bank.broken, []);
    assert.ok(books.countOver(2) + books.countOver(3) > MINUTES * LEAST_COMMITTED, `${books.countOver(2)} transfers`);
    assert.ok(books.count("aborted") > 0, "nothing was aborted");
    const killed = [...struck.keys()].some((name) => /worker/.test(name) && /kill/.test(name));
    assert.ok(!killed || books.count(null) > 0, "no worker was killed in the midst of a transfer");
  });
});
