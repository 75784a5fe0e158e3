/**
 * How a transaction ends when something goes wrong, by protocol: the table of `docs/guide/transactions.md`, from runs.
 * `QUORATE_RECORD=1` writes it into the page.
 */
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { twoPhaseModel } from "../../src/client/transactions/protocol/testing/two-phase-model.ts";
import type { QuorateError } from "../../src/errors.ts";
import { type Failure, ProtocolLife } from "./protocol-run.ts";
import { type Program, placed, TransactionWorld } from "./world.ts";

interface Case {
  readonly what: string;
  readonly twoPhase: Failure;
  /** Sets it up; the result lets it go wrong at its time. */
  readonly spoil: (one: Program, world: TransactionWorld) => void;
  /** Goes on after the time that others take to take over. */
  readonly later?: (one: Program) => void;
}

const NEVER = null;

const CASES: readonly Case[] = [
  { what: "None", twoPhase: {}, spoil: () => undefined },
  {
    what: "Participant votes no",
    twoPhase: { refuses: "p2" },
    spoil: (one) => one.stock.next("prepare", "refuse"),
  },
  {
    what: "Participant crashes before preparing",
    twoPhase: { dies: { process: "p2", in: "voting", backAfterMs: NEVER } },
    spoil: (one) => {
      one.stock.next("prepare", { lateMs: 10_000_000 });
    },
  },
  {
    what: "Participant restarts after preparing",
    twoPhase: { dies: { process: "p2", in: "prepared", backAfterMs: 200 } },
    spoil: (one) => {
      const commit = one.stock.commit.bind(one.stock);
      one.stock.commit = () => Promise.reject(new Error("gone"));
      one.store.clock.after(30_000, () => {
        one.stock.commit = commit;
      });
    },
  },
  {
    what: "Coordinator lost after prepare, before deciding",
    twoPhase: { dies: { process: "c", in: "committing", backAfterMs: NEVER } },
    spoil: (one, world) => afterPromise(one, world, () => one.die()),
  },
  {
    what: "Coordinator lost before announcing its decision",
    twoPhase: { dies: { process: "c", in: "committing", backAfterMs: NEVER } },
    spoil: (one) => {
      for (const each of [one.orders, one.stock]) each.commit = () => new Promise(() => undefined);
      one.orders.commit = () => {
        one.die();
        return new Promise(() => undefined);
      };
    },
  },
  {
    what: "Coordinator pauses past its timeout",
    twoPhase: { dies: { process: "c", in: "committing", backAfterMs: 2_000 } },
    spoil: (one, world) => afterPromise(one, world, () => one.process.pause()),
    later: (one) => one.process.resume(),
  },
  {
    what: "Coordinator temporarily partitioned from prepared participants",
    twoPhase: { parts: { in: "committing", healsAfterMs: 2_000 } },
    spoil: (one, world) => {
      afterPromise(one, world, () => {
        for (const each of [one.orders, one.stock]) each.unreachable = true;
        one.store.clock.after(30_000, () => {
          for (const each of [one.orders, one.stock]) each.unreachable = false;
        });
      });
    },
  },
];

/** Does something at the moment at which the last participant has promised. */
function afterPromise(one: Program, world: TransactionWorld, run: () => void): void {
  const look = (): void => {
    const isPromised = world.orders.inDoubt.length > 0 && world.stock.inDoubt.length > 0;
    if (isPromised && world.keys("txn/branch/").length > 0) run();
    else one.store.clock.after(0.1, look);
  };
  look();
}

async function inQuorate({ spoil, later }: Case, protocol: "2pc" | "3pc"): Promise<string> {
  const world = new TransactionWorld();
  const [one, two] = [world.program(), world.program()];
  two.q.transactions.use(two.orders, two.stock);
  await world.pass(100);
  spoil(one, world);
  let code = "";
  placed(one, 1, { protocol }).catch((error: unknown) => {
    ({ code } = error as QuorateError);
  });
  await world.pass(60_000);
  later?.(one);
  await world.pass(120_000);
  const isWhole = world.assertWhole(1);
  world.assertClean();
  assert.equal(code === "TRANSACTION_ABORTED" && isWhole, false);
  return isWhole ? "committed" : "aborted";
}

test("the table of failures is what happens", async () => {
  const rows: string[] = [];
  for (const one of CASES) {
    const classic = new ProtocolLife(twoPhaseModel, one.twoPhase).run();
    rows.push(`| ${one.what} | ${await inQuorate(one, "2pc")} | ${await inQuorate(one, "3pc")} | ${classic} |`);
  }
  const head = ["| Failure | 2PC | 3PC | Classic 2PC |", "| --- | --- | --- | --- |"];
  const table = [...head, ...rows].join("\n");
  const path = new URL("../../docs/guide/transactions.md", import.meta.url);
  const page = readFileSync(path, "utf8");
  const begin = page.indexOf(head[0] ?? "");
  assert.ok(begin >= 0, "the page has no table of failures");
  const end = page.indexOf("\n\n", begin);
  if (process.env["QUORATE_RECORD"] === "1") {
    writeFileSync(path, page.slice(0, begin) + table + page.slice(end));
    return;
  }
  assert.equal(page.slice(begin, end), table);
});
