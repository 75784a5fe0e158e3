/**
 * Runs `txn list|show|resolve` as real processes against a real member, and checks that plain `txn` still reads
 * standard input.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../src/api/connect.ts";
import type { Quorate } from "../../src/api/quorate.ts";
import { MemoryDatabase, MemoryParticipant } from "../../src/transactions/testing/memory-participant.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { type CommandOutcome, quorate } from "./command.ts";

let cluster: ClusterUnderTest;
let env: Record<string, string>;
let q: Quorate;

before(async () => {
  cluster = await ClusterUnderTest.start({ size: 1 });
  env = { QUORATE_ENDPOINTS: cluster.member(0).endpoint, QUORATE_DIAL_TIMEOUT: "20s", QUORATE_COMMAND_TIMEOUT: "20s" };
  q = await connect(cluster.endpoints);
});
after(async () => {
  await q?.close({ timeoutMs: 5_000 });
  await cluster?.stop();
});

const txn = (...args: readonly string[]): Promise<CommandOutcome> => quorate(["txn", ...args], { env });

describe("txn", { timeout: 600_000 }, () => {
  test("a transaction that waits for a participant is listed and can be resolved manually, but not against its recorded decision", async () => {
    assert.deepEqual(await txn("list"), { code: 0, signal: null, stdout: "", stderr: "" });
    const database = new MemoryDatabase("stock");
    const stock = new MemoryParticipant(database, q.store.clock);
    stock.commit = () => Promise.reject(new Error("permanently unavailable"));
    await q.transaction(
      async (tx) => {
        await tx.on(stock).set("apples", "9");
        await tx.on(q.kv).put("order/42", "placed");
      },
      { timeoutMs: 10_000 },
    );
    const [name = ""] = database.inDoubt;
    await eventually(
      "the list shows the pending participant",
      async () =>
        assert.match((await txn("list")).stdout, /\tcommitting\t\d+s\tstock=yes,kv=yes\tstock\t[0-9a-f]+\t\t\n$/),
      { withinMs: 60_000 },
    );
    assert.match((await txn("list", "-w", "table")).stdout, /WAITING.*OWNER/);
    const conflicting = await txn("resolve", name, "--abort");
    assert.equal(conflicting.code, 1);
    assert.match(conflicting.stderr, /is recorded as committed: a recorded decision cannot be changed/);
    const resolved = await txn("resolve", name, "--commit", "--without", "stock", "--note", "by hand");
    assert.equal(resolved.code, 0, resolved.stderr);
    const shown = JSON.parse((await txn("show", name, "-w", "json")).stdout) as {
      readonly transactions: readonly { readonly state: string; readonly by: string; readonly note: string }[];
    };
    const [{ state, by, note } = { state: "", by: "", note: "" }] = shown.transactions;
    assert.deepEqual([state, by, note], ["committed", "operator", "by hand"]);
    assert.equal((await txn("list")).stdout, "");
  });

  test("invalid arguments are reported, and the etcdctl-style txn command still works", async () => {
    for (const [args, expectedError] of [
      [["resolve", "quorate-1"], /requires exactly one of --commit and --abort/],
      [["resolve", "x", "--abort", "--without", "stock"], /requires --commit/],
      [["show", "nonsense"], /"nonsense" is not a transaction name/],
      [["show", "quorate-0000000000000000-1-1-1"], /coordinated by another cluster/],
    ] as const) {
      const outcome = await txn(...args);
      assert.notEqual(outcome.code, 0);
      assert.match(outcome.stderr, expectedError);
    }
    const { code, stdout } = await quorate(["txn"], { env, input: "\nput a 1\nget a\n\n" });
    assert.deepEqual([code, stdout], [0, "SUCCESS\n\nOK\n\na\n1\n"]);
  });
});
