/** Kills and pauses the processes that call entities and run their alarms and messages, and also their store. */
import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../support/eventually.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { ETCD, ETCDCTL, missing } from "../../support/programs.ts";
import { defineAccounts, KEYS, START_CENTS } from "./accounts.ts";
import { connectTo } from "./connect.ts";
import { etcdCluster, postgresServer, secureCluster } from "./stores.ts";

const ROUNDS = 3;
/** Longer than a payer's session. */
const PAUSE_MS = 4_000;
const SOON = { withinMs: 30_000 };
/** The errors after which a payment has certainly had no effect. */
const REFUSALS = ["TRANSACTION_ABORTED", "CONFLICT", "TIMEOUT", "UNAVAILABLE", "SESSION_LOST"];

for (const [name, start, skip] of [
  ["three members with TLS and the documented role", secureCluster, missing(ETCDCTL)],
  ["etcd", etcdCluster, missing(ETCD)],
  ["PostgreSQL", postgresServer, missingPostgres("postgres")],
] as const) {
  test(`on ${name}, each call, alarm and message takes effect once`, { skip, timeout: 600_000 }, async (t) => {
    const payers: (ChildProcess & { acknowledged: number; isIdle: boolean })[] = [];
    t.after(() => {
      for (const payer of payers) payer.kill("SIGKILL");
    });
    const store = await start(t);
    const reports: { id: string; kind: string; outcome: string }[] = [];
    let [started, stderr] = [0, ""];
    const startPayer = () => {
      const args = [`${started++}`, JSON.stringify(store.target)];
      const child = fork(join(import.meta.dirname, "payer.ts"), args, { execArgv: [], silent: true });
      const payer = Object.assign(child, { acknowledged: 0, isIdle: false });
      payer.stderr?.on("data", (text) => (stderr += text));
      return payer.on("message", (report: (typeof reports)[0] | "idle") => {
        if (report === "idle") return void (payer.isIdle = true);
        reports.push(report);
        if (report.outcome === "acknowledged") payer.acknowledged += 1;
      });
    };
    const untilAllPay = async (): Promise<void> => {
      for (const payer of payers) payer.acknowledged = 0;
      const pay = (): void =>
        assert.ok(
          payers.every(({ acknowledged }) => acknowledged >= 12),
          stderr,
        );
      await eventually("all payers make progress", pay, SOON);
    };
    payers.push(startPayer(), startPayer(), startPayer());

    for (let round = 0; round < ROUNDS; round++) {
      await untilAllPay();
      const [killed, paused] = [round % payers.length, payers[(round + 1) % payers.length]];
      payers[killed].kill("SIGKILL");
      paused.kill("SIGSTOP");
      await once(payers[killed], "exit");
      payers[killed] = startPayer();
      await Promise.all([store.disturb(round), sleep(PAUSE_MS)]);
      paused.kill("SIGCONT");
    }
    await untilAllPay();
    for (const payer of payers) payer.send("stop");
    await eventually(
      "the payers stop",
      () =>
        assert.ok(
          payers.every(({ isIdle }) => isIdle),
          stderr,
        ),
      SOON,
    );

    await using q = await connectTo(store.target);
    const accounts = defineAccounts(q);
    const settle = async () => {
      for (const kind of ["alarms", "sends"])
        assert.deepEqual(await q.tasks.type(`account/${kind}`).length(), { blocked: 0, waiting: 0, running: 0 });
      const states = await Promise.all(KEYS.map((key) => accounts.read(key)));
      const [debits, credits] = ["debits", "credits"].map((field) =>
        states.flatMap((state) => state[field] as string[]).sort(),
      );
      assert.deepEqual(credits, debits);
      return { states, debits };
    };
    const { states, debits } = await eventually("each debit has one credit", settle, SOON);
    const applied = new Set(debits);
    assert.equal(applied.size, debits.length, "a payment was made twice");
    assert.equal(
      states.reduce((sum, { cents }) => sum + cents, 0),
      KEYS.length * START_CENTS,
    );
    for (const { id, kind, outcome } of reports) {
      if (outcome === "OUTCOME_UNKNOWN") continue;
      assert.ok(outcome === "acknowledged" || REFUSALS.includes(outcome), `${kind}: ${outcome}`);
      assert.equal(applied.has(id), outcome === "acknowledged", `${kind} ${id}: ${outcome}`);
    }
    assert.doesNotMatch(stderr, /permission/i);
    const counts = Map.groupBy(reports, ({ kind, outcome }) => `${kind} ${outcome}`);
    t.diagnostic([...counts].map(([each, { length }]) => `${each}: ${length}`).join(", "));
    for (const kind of ["message", "alarm", "repeated", "transaction"]) assert.ok(counts.has(`${kind} acknowledged`));
  });
}
