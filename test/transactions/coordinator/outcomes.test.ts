/**
 * Runs each failure scenario under each protocol and checks the outcomes against the table in
 * `docs/internals/transactions.md`. `QUORATE_RECORD=1` rewrites the table.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import type { QuorateError } from "../../../src/errors.ts";
import { twoPhaseModel } from "../../../src/transactions/protocol/testing/two-phase-model.ts";
import { type Failure, ProtocolRun } from "./protocol-run.ts";
import { type ClientProcess, placeOrder, TransactionWorld } from "./world.ts";

interface Case {
  readonly description: string;
  readonly twoPhase: Failure;
  /** Sets up the failure, so that it occurs at the right point of the transaction. */
  readonly injectFailure: (one: ClientProcess, world: TransactionWorld) => void;
  /** Runs after other processes have had time to take over. */
  readonly afterTakeover?: (one: ClientProcess) => void;
}

const NEVER = null;

const CASES: readonly Case[] = [
  { description: "None", twoPhase: {}, injectFailure: () => undefined },
  {
    description: "Participant votes no",
    twoPhase: { refuses: "p2" },
    injectFailure: (one) => one.stock.injectFault("prepare", "refuse"),
  },
  {
    description: "Participant crashes before preparing",
    twoPhase: { dies: { process: "p2", in: "voting", restartAfterMs: NEVER } },
    injectFailure: (one) => {
      one.stock.injectFault("prepare", { lateMs: 10_000_000 });
    },
  },
  {
    description: "Participant restarts after preparing",
    twoPhase: { dies: { process: "p2", in: "prepared", restartAfterMs: 200 } },
    injectFailure: (one) => {
      const commit = one.stock.commit.bind(one.stock);
      one.stock.commit = () => Promise.reject(new Error("gone"));
      one.store.clock.after(30_000, () => {
        one.stock.commit = commit;
      });
    },
  },
  {
    description: "Coordinator lost after prepare, before deciding",
    twoPhase: { dies: { process: "c", in: "committing", restartAfterMs: NEVER } },
    injectFailure: (one, world) => afterPrepare(one, world, () => one.die()),
  },
  {
    description: "Coordinator lost before announcing its decision",
    twoPhase: { dies: { process: "c", in: "committing", restartAfterMs: NEVER } },
    injectFailure: (one) => {
      for (const each of [one.orders, one.stock]) each.commit = () => new Promise(() => undefined);
      one.orders.commit = () => {
        one.die();
        return new Promise(() => undefined);
      };
    },
  },
  {
    description: "Coordinator pauses past its timeout",
    twoPhase: { dies: { process: "c", in: "committing", restartAfterMs: 2_000 } },
    injectFailure: (one, world) => afterPrepare(one, world, () => one.process.pause()),
    afterTakeover: (one) => one.process.resume(),
  },
  {
    description: "Coordinator temporarily partitioned from prepared participants",
    twoPhase: { partition: { in: "committing", healsAfterMs: 2_000 } },
    injectFailure: (one, world) => {
      afterPrepare(one, world, () => {
        for (const each of [one.orders, one.stock]) each.unreachable = true;
        one.store.clock.after(30_000, () => {
          for (const each of [one.orders, one.stock]) each.unreachable = false;
        });
      });
    },
  },
];

/** Calls `run` as soon as the last participant has prepared. */
function afterPrepare(one: ClientProcess, world: TransactionWorld, run: () => void): void {
  const poll = (): void => {
    const isPrepared = world.orders.inDoubt.length > 0 && world.stock.inDoubt.length > 0;
    if (isPrepared && world.keys("txn/branch/").length > 0) run();
    else one.store.clock.after(0.1, poll);
  };
  poll();
}

async function runInQuorate({ injectFailure, afterTakeover }: Case, protocol: "2pc" | "3pc"): Promise<string> {
  const world = new TransactionWorld();
  const [one, two] = [world.startProcess(), world.startProcess()];
  two.q.transactions.use(two.orders, two.stock);
  await world.advance(100);
  injectFailure(one, world);
  let code = "";
  placeOrder(one, 1, { protocol }).catch((error: unknown) => {
    ({ code } = error as QuorateError);
  });
  await world.advance(60_000);
  afterTakeover?.(one);
  await world.advance(120_000);
  const isCommitted = world.assertAtomic(1);
  world.assertClean();
  assert.equal(code === "TRANSACTION_ABORTED" && isCommitted, false);
  return isCommitted ? "committed" : "aborted";
}

test("the documented failure table matches the actual outcomes", async () => {
  const rows: string[] = [];
  for (const scenario of CASES) {
    const classic = new ProtocolRun(twoPhaseModel, scenario.twoPhase).run();
    rows.push(
      `| ${scenario.description} | ${await runInQuorate(scenario, "2pc")} | ${await runInQuorate(scenario, "3pc")} | ${classic} |`,
    );
  }
  const head = ["| Failure | 2PC | 3PC | Classic 2PC |", "| --- | --- | --- | --- |"];
  const table = [...head, ...rows].join("\n");
  const path = new URL("../../../docs/internals/transactions.md", import.meta.url);
  const page = readFileSync(path, "utf8");
  const begin = page.indexOf(head[0] ?? "");
  assert.ok(begin >= 0, "docs/internals/transactions.md has no table of failures");
  const end = page.indexOf("\n\n", begin);
  if (process.env["QUORATE_RECORD"] === "1") {
    writeFileSync(path, page.slice(0, begin) + table + page.slice(end));
    return;
  }
  assert.equal(page.slice(begin, end), table);
});
