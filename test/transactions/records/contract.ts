/** Tests the contract of `TransactionRecords`. The tests run against every participant on its real server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Participant, TransactionRecords } from "../../../src/transactions/participant.ts";
import { eventually } from "../../support/eventually.ts";

export const CALL = { timeoutMs: 60_000 };

export type Subject = Participant<unknown> & AsyncDisposable;

export interface Fixture {
  /** Connects to the participant as a new process would. */
  open(): Subject | Promise<Subject>;
  /** Kills the server with SIGKILL and restarts it. */
  crash(): Promise<void>;
}

export function recordsOf({ name, records }: Participant<unknown>): TransactionRecords {
  assert.ok(records, `${name} has records`);
  return records;
}

export function recordContract(fixture: Fixture): void {
  function contract(title: string, run: (a: TransactionRecords, b: TransactionRecords) => Promise<void>): void {
    test(title, async () => {
      await using a = await fixture.open();
      await using b = await fixture.open();
      await recordsOf(a).ready(CALL);
      await recordsOf(a).delete([...(await recordsOf(a).list(CALL)).keys()], CALL);
      await run(recordsOf(a), recordsOf(b));
    });
  }

  contract(
    "replace() succeeds only if the expected text matches the stored record exactly, including case and trailing spaces",
    async (a, b) => {
      const text = String.raw`{"a":"it's \' \\ ? :b $1 $& %"}; --`;
      assert.equal(await a.replace("t", "", "x", CALL), false);
      assert.equal(await b.read("t", CALL), null);
      assert.equal(await a.replace("t", null, text, CALL), true);
      for (const wrong of [null, "", text.toUpperCase(), `${text} `]) {
        assert.equal(await b.replace("t", wrong, "x", CALL), false);
      }
      assert.equal(await b.read("t", CALL), text);
      assert.equal(await b.replace("t", text, text, CALL), true);
      assert.equal(await b.replace("t", text, "", CALL), true);
      assert.equal(await a.read("t", CALL), "");
      await a.delete(["t", "t", "absent"], CALL);
      assert.equal(await b.replace("t", "", "x", CALL), false);
      assert.equal(await b.read("t", CALL), null);
    },
  );

  contract("exactly one concurrent writer wins each record", async (a, b) => {
    const names = Array.from({ length: 20 }, (_, at) => `t-${at}`);
    let current = new Map<string, string>();
    for (const round of ["create", "update"]) {
      const writes = [a, b, a].flatMap((records, writer) =>
        (writer === 0 ? names : names.toReversed()).map(async (name): Promise<[string, string][]> => {
          const next = `${round} ${name} ${writer}`;
          return (await records.replace(name, current.get(name) ?? null, next, CALL)) ? [[name, next]] : [];
        }),
      );
      const winners = (await Promise.all(writes)).flat();
      assert.equal(winners.length, names.length);
      current = new Map(winners);
      assert.deepEqual(await b.list(CALL), current);
    }
  });

  contract(
    "140 acknowledged records survive kill -9 of the server, and can all be listed and deleted in one call each",
    async (a, b) => {
      const all = new Map(Array.from({ length: 140 }, (_, at) => [`t-${at}`, `${at}`.padEnd(100, ".")]));
      await Promise.all([...all].map(([name, record]) => a.replace(name, null, record, CALL)));
      await fixture.crash();
      const listed = await eventually("the server responds", () => b.list(CALL), { withinMs: CALL.timeoutMs });
      assert.deepEqual(listed, all);
      await b.delete([...all.keys()], CALL);
      assert.equal((await b.list(CALL)).size, 0);
    },
  );
}
