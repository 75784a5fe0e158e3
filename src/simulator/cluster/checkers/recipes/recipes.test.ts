/** Tests that the recipe checkers accept valid histories and report violations in invalid ones. */
import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { RecipeChecker } from "../../recipes/history.ts";
import { abortBeforeHandover } from "./abort-before-handover.ts";
import { barriers } from "./barriers.ts";
import { exactlyOnce } from "./exactly-once.ts";
import { exclusion } from "./exclusion.ts";
import { fairness } from "./fairness.ts";
import { fencedWrites } from "./fenced-writes.ts";
import { fencingTokens } from "./fencing-tokens.ts";
import { guardedOrder, guardedWrites } from "./guarded-writes.ts";
import { highestRankLeads } from "./highest-rank-leads.ts";
import { recipeCheckers } from "./index.ts";
import { RecipeHistoryBuilder } from "./testing/history-builder.ts";
import { uniqueIds } from "./unique-ids.ts";

const [A, B] = ["lock/m0//a.1", "lock/m0//b.1"] as const;

function check(checker: RecipeChecker, builder: RecipeHistoryBuilder): string {
  return checker.check(builder.history, builder.reference)?.message ?? "nothing";
}

suite("recipe checkers", () => {
  test("all checkers accept a lock that passes from one holder to the next", () => {
    const builder = new RecipeHistoryBuilder();
    const first = builder.granted("p0.1", A, builder.put(A));
    const second = builder.put(B);
    builder.history.writes.push({ holding: first, timestamp: builder.tick(), accepted: true, prompt: true });
    builder.ended(first);
    builder.delete(A);
    builder.granted("p1.1", B, second);
    for (const checker of recipeCheckers) assert.equal(check(checker, builder), "nothing", checker.name);
  });

  test("detects two concurrent lock holders, unless one holder's clock was stopped", () => {
    const builder = new RecipeHistoryBuilder();
    const first = builder.granted("p0.1", A, builder.put(A));
    builder.granted("p1.1", B, builder.put(B));
    assert.match(check(exclusion, builder), /p1\.1, .* with fencing token 3, overlaps with p0\.1/);
    first.clockStopped = true;
    assert.equal(check(exclusion, builder), "nothing");
  });

  test("allows concurrent readers, but detects a concurrent writer or too many permits", () => {
    const readers = new RecipeHistoryBuilder();
    for (const program of ["p0.1", "p1.1"]) readers.granted(program, A, readers.put(A), { shares: true });
    assert.equal(check(exclusion, readers), "nothing");
    readers.granted("p2.1", B, readers.put(B));
    assert.match(check(exclusion, readers), /p2\.1/);
    const permits = new RecipeHistoryBuilder();
    permits.granted("p0.1", A, permits.put(A), { limit: 3, weight: 2 });
    permits.granted("p1.1", B, permits.put(B), { limit: 3, weight: 1 });
    assert.equal(check(exclusion, permits), "nothing");
    permits.granted("p2.1", B, permits.put(B), { limit: 3, weight: 1 });
    assert.match(check(exclusion, permits), /p2\.1/);
  });

  test("detects a lock key that is deleted before its holder is notified of the loss, even if no other client is waiting", () => {
    const builder = new RecipeHistoryBuilder();
    const holding = builder.granted("p0.1", A, builder.put(A));
    builder.delete(A);
    builder.ended(holding);
    assert.match(
      check(abortBeforeHandover, builder),
      /was deleted at revision 3, 3 ms, before the holder was notified/,
    );
    const late = new RecipeHistoryBuilder();
    const fence = late.put(A);
    late.delete(A);
    late.granted("p0.1", A, fence);
    assert.match(check(abortBeforeHandover, late), /before the acquisition returned/);
  });

  test("the fairness and fencing token checkers both detect a client that overtakes an earlier waiter", () => {
    const builder = new RecipeHistoryBuilder();
    const before = builder.put(A);
    builder.granted("p1.1", B, builder.put(B));
    assert.match(check(fairness, builder), /p1\.1.* overtook earlier waiters/);
    const late = builder.granted("p0.1", A, before);
    assert.match(check(fencingTokens, builder), /p0\.1.* came after p1\.1/);
    late.clockStopped = true;
    assert.equal(
      check(fencingTokens, builder),
      "nothing",
      "a holder whose clock was stopped may process a stale grant",
    );
  });

  test("detects an observer that sees an older leader after a newer one", () => {
    const builder = new RecipeHistoryBuilder();
    for (const fence of [5, 0, 4]) builder.history.leaders.push({ election: "e", observer: "p0.1", fence });
    assert.match(check(fencingTokens, builder), /observed leader 4 of election e after 5/);
  });

  test("detects that a fenced write was rejected although its holder had checked the lock immediately before writing", () => {
    const builder = new RecipeHistoryBuilder();
    const holding = builder.granted("p0.1", A, builder.put(A));
    builder.history.writes.push({ holding, timestamp: builder.tick(), accepted: false, prompt: false });
    assert.equal(check(fencedWrites, builder), "nothing");
    builder.history.writes.push({ holding, timestamp: builder.tick(), accepted: false, prompt: true });
    assert.match(check(fencedWrites, builder), /was refused at/);
  });

  test("detects a guarded write after the lock key was deleted", () => {
    const builder = new RecipeHistoryBuilder();
    const fence = builder.put(A);
    builder.put("guarded/mutex m0", `0 ${A} ${fence}`);
    assert.equal(check(guardedWrites, builder), "nothing");
    builder.delete(A);
    builder.put("guarded/mutex m0", `1 ${A} ${fence}`);
    assert.match(check(guardedWrites, builder), /which was deleted at revision 4/);
  });

  test("detects a guarded write that undoes a later one of the same holder", () => {
    const builder = new RecipeHistoryBuilder();
    const [first, second] = [builder.put(A), builder.put(B)];
    builder.put("guarded/semaphore s0", `2 ${A} ${first}`);
    builder.put("guarded/semaphore s0", `0 ${B} ${second}`);
    assert.equal(check(guardedOrder, builder), "nothing");
    builder.put("guarded/semaphore s0", `1 ${A} ${first}`);
    assert.match(check(guardedOrder, builder), /^write 1 .* undid write 2/);
  });

  test("detects counter updates that are lost, duplicated, applied despite rejection, or out of order", () => {
    const counter = (value: bigint, record: (builder: RecipeHistoryBuilder) => void): string => {
      const builder = new RecipeHistoryBuilder();
      record(builder);
      builder.put("counter/c//value", value.toString());
      return check(exactlyOnce, builder);
    };
    assert.equal(
      counter(0b01_01n, (builder) => {
        builder.changed(0, "acknowledged", "1");
        builder.changed(1, "unknown");
        builder.changed(2, "refused");
      }),
      "nothing",
    );
    assert.match(
      counter(0n, (builder) => builder.changed(0, "acknowledged", "1")),
      /made 0 times/,
    );
    assert.match(
      counter(2n, (builder) => builder.changed(0, "unknown")),
      /made 2 times/,
    );
    assert.match(
      counter(1n, (builder) => builder.changed(0, "refused")),
      /made 1 times/,
    );
    // Only keys with a recorded update are checked.
    assert.equal(
      counter(4n, () => undefined),
      "nothing",
    );
    assert.match(
      counter(0b01_01n, (builder) => {
        builder.changed(0, "acknowledged", "1");
        builder.changed(1, "acknowledged", "4");
      }),
      /neither contains the other|which had completed earlier/,
    );
  });

  test("detects a counter update that no client made", () => {
    const builder = new RecipeHistoryBuilder();
    builder.changed(0, "acknowledged", "1");
    builder.put("counter/c//value", String(0b01_01n));
    assert.match(check(exactlyOnce, builder), /contains change 1, which no client made/);
  });

  test("detects a duplicate ID", () => {
    const builder = new RecipeHistoryBuilder();
    builder.history.ids.push({ source: "i", program: "p0.1", id: 7n }, { source: "i", program: "p1.1", id: 7n });
    assert.match(check(uniqueIds, builder), /7 of i was given to p0\.1 and to p1\.1/);
  });

  test("detects a client that passes a barrier that stayed closed", () => {
    const builder = new RecipeHistoryBuilder();
    builder.put("barrier/b0//closed");
    const wait = (): void => {
      const key = "barrier/b0//closed";
      builder.history.waits.push({
        program: "p0.1",
        key,
        openWith: null,
        began: builder.tick(),
        passed: builder.tick(),
      });
    };
    wait();
    assert.match(check(barriers, builder), /it was never open during the wait/);
    builder.history.waits.length = 0;
    builder.delete("barrier/b0//closed");
    wait();
    assert.equal(check(barriers, builder), "nothing");
  });

  test("detects a client that passes a double barrier before the other party has arrived", () => {
    const builder = new RecipeHistoryBuilder();
    const overrides = {
      resource: "double barrier d",
      waitQueue: null,
      limit: Number.POSITIVE_INFINITY,
      ordered: false,
    };
    const fence = builder.put("double-barrier/d//in/a.1");
    builder.granted("p0.1", "double-barrier/d//in/a.1", fence, overrides);
    assert.match(check(barriers, builder), /passed before 2 parties had arrived/);
    builder.put("double-barrier/d//in/b.1");
    builder.history.holdings.length = 0;
    builder.granted("p0.1", "double-barrier/d//in/a.1", fence, overrides);
    assert.equal(check(barriers, builder), "nothing");
  });

  test("detects a leader that is elected while a candidate with a higher rank exists", () => {
    const builder = new RecipeHistoryBuilder();
    builder.put("election/e//candidate/a.1", "5");
    builder.put("election/e//office", "3 b.1 ");
    assert.match(check(highestRankLeads, builder), /was acquired at 3 with rank 3, although .* had rank 5/);
  });
});
