/**
 * Tests three-phase transfers across PostgreSQL, MariaDB and a store. The coordinator and its cluster are killed with
 * SIGKILL while one transfer is at each point of the protocol, and the participants finish without them.
 */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import type { Pool, RowDataPacket } from "mysql2/promise";
import type pg from "pg";
import {
  connect,
  type Participant,
  type Quorate,
  storeParticipant,
  type TransactionView,
  threePhaseRecovery,
} from "../../../src/index.ts";
import { StoreParticipant } from "../../../src/transactions/store/store-participant.ts";
import { type CommandOutcome, quorate } from "../../cli/command.ts";
import { createProject } from "../../manual/project.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { MARIADB, MariadbServer } from "../../support/mariadb-server.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { participantAt } from "../participants/participant-at.ts";
import { BALANCES, type CoordinatorSettings, type KillPoint, type Step } from "./transfer.ts";

interface Case {
  readonly when: string;
  readonly point: KillPoint;
  /** The expected outcome, or null if it depends on which majority of the participants responds first. */
  readonly outcome: keyof typeof BALANCES | null;
}

interface Transfer extends Case {
  readonly account: number;
  readonly name: string;
}

const PREPARED: readonly Step[] = ["record", "prepare"];
const PRE_COMMITTED: readonly Step[] = [...PREPARED, "preCommit"];
const COMMITTED: readonly Step[] = [...PRE_COMMITTED, "commit"];

const ALL_PREPARED: Case = { when: "all prepared", point: [PREPARED, PREPARED, PREPARED], outcome: "aborted" };
const ALL_PRE_COMMITTED: Case = {
  when: "all pre-committed",
  point: [PRE_COMMITTED, PRE_COMMITTED, PRE_COMMITTED],
  outcome: "committed",
};
const IN_DOUBT_EVERYWHERE: readonly Case[] = [
  ALL_PREPARED,
  { when: "PostgreSQL pre-committed", point: [PRE_COMMITTED, PREPARED, PREPARED], outcome: null },
  { when: "MariaDB pre-committed", point: [PREPARED, PRE_COMMITTED, PREPARED], outcome: null },
  { when: "the store pre-committed", point: [PREPARED, PREPARED, PRE_COMMITTED], outcome: null },
  { when: "two pre-committed", point: [PREPARED, PRE_COMMITTED, PRE_COMMITTED], outcome: "committed" },
  ALL_PRE_COMMITTED,
];
const EVERY_PHASE: readonly Case[] = [
  { when: "none prepared", point: [[], [], []], outcome: "aborted" },
  { when: "one prepared", point: [PREPARED, [], []], outcome: "aborted" },
  { when: "a record without a branch", point: [PREPARED, ["record"], PREPARED], outcome: "aborted" },
  { when: "branches without records", point: [["prepare"], ["prepare"], ["prepare"]], outcome: "aborted" },
  ...IN_DOUBT_EVERYWHERE,
  { when: "one committed", point: [PREPARED, PRE_COMMITTED, COMMITTED], outcome: "committed" },
  { when: "two committed", point: [COMMITTED, COMMITTED, PREPARED], outcome: "committed" },
];

const CALL = { timeoutMs: 60_000 };
const CLIENT = { ...CALL, connectTimeoutMs: 60_000 };
const BACKGROUND = { sweepMs: 200, takeoverMs: 1 };
const skip = missing(POSTGRES) || missing(MARIADB);

describe("three-phase commit without the coordinator and its cluster", { skip, timeout: 900_000 }, () => {
  const cleanup = new AsyncDisposableStack();
  let servers: { postgres: PostgresServer; mariadb: MariadbServer; store: ClusterUnderTest };
  let clients: { postgres: pg.Pool; mariadb: Pool; store: Quorate };
  let postgres: Participant<object>;
  let mariadb: Participant<object>;
  let store: Participant<object>;
  let accounts = 0;

  before(async () => {
    servers = {
      postgres: cleanup.adopt(await PostgresServer.start(), (server) => server.stop()),
      mariadb: cleanup.adopt(await MariadbServer.start(), (server) => server.stop()),
      store: cleanup.adopt(await ClusterUnderTest.start({ size: 1 }), (server) => server.stop()),
    };
    clients = {
      postgres: cleanup.adopt(servers.postgres.pool(), (pool) => pool.end()),
      mariadb: cleanup.adopt(servers.mariadb.pool(), (pool) => pool.end()),
      store: cleanup.use(await connect(servers.store.endpoints, CLIENT)),
    };
    postgres = cleanup.adopt(participantAt("PostgreSQL", "postgres", servers.postgres.port, 4), (one) => one.close());
    mariadb = cleanup.adopt(participantAt("MariaDB", "mariadb", servers.mariadb.port, 4), (one) => one.close());
    store = storeParticipant("store", clients.store.kv);
    await inBothDatabases("CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)");
  });
  after(() => cleanup.disposeAsync());

  async function inBothDatabases(statement: string): Promise<void> {
    await Promise.all([clients.postgres.query(statement), clients.mariadb.query(statement)]);
  }

  async function startCluster(t: TestContext, size = 1): Promise<ClusterUnderTest> {
    const cluster = await ClusterUnderTest.start({ size });
    t.after(() => cluster.stop());
    return cluster;
  }

  /** Runs one transfer per case, each on its own account, then kills the coordinator and `cluster`. */
  async function crash(
    cluster: ClusterUnderTest,
    cases: readonly Case[],
    third = clients.store,
  ): Promise<readonly Transfer[]> {
    const transfers = cases.map((one) => ({ ...one, account: ++accounts }));
    await inBothDatabases(`INSERT INTO accounts VALUES ${transfers.map(({ account }) => `(${account}, 100)`).join()}`);
    await Promise.all(transfers.map(({ account }) => third.kv.put(`account/${account}`, "100")));
    const settings: CoordinatorSettings = {
      cluster: cluster.endpoints,
      postgresPort: servers.postgres.port,
      mariadbPort: servers.mariadb.port,
      store: third === clients.store ? servers.store.endpoints : null,
      transfers,
    };
    const child = fork(new URL("coordinator.ts", import.meta.url), [JSON.stringify(settings)], { execArgv: [] });
    const exited = once(child, "exit");
    const [names]: unknown[] = await Promise.race([once(child, "message"), exited]);
    assert.ok(Array.isArray(names), "the coordinator exited before its kill points");
    // list() makes the client read its cluster's ID, which it needs to abort partly prepared transactions once the
    // cluster is down.
    await third.transactions.list().finally(() => child.kill("SIGKILL"));
    await Promise.all([exited, ...cluster.members.map((member) => member.end("SIGKILL"))]);
    return transfers.map((transfer, index) => ({ ...transfer, name: String(names[index]) }));
  }

  async function inDoubt(
    participant: Participant<object>,
    transfers: readonly Transfer[],
  ): Promise<readonly Transfer[]> {
    const names = await participant.inDoubt(CALL);
    return transfers.filter(({ name }) => names.includes(name));
  }

  async function finished(
    transfers: readonly Transfer[],
    ...participants: readonly Participant<object>[]
  ): Promise<void> {
    for (const one of participants) {
      await eventually(
        `${one.name} has nothing in doubt`,
        async () => assert.deepEqual(await inDoubt(one, transfers), []),
        { withinMs: 120_000, everyMs: 200 },
      );
    }
  }

  /**
   * Asserts that each transfer is applied in all three participants or in none, according to its expected outcome. `FOR
   * UPDATE` also shows that the rows are no longer locked.
   */
  async function assertAtomic(transfers: readonly Transfer[], third = clients.store): Promise<void> {
    for (const { account, when, outcome } of transfers) {
      const select = `SELECT balance FROM accounts WHERE id = ${account} FOR UPDATE`;
      const balances = [
        (await clients.postgres.query<{ balance: number }>(select)).rows[0]?.balance,
        (await clients.mariadb.query<RowDataPacket[]>(select))[0][0]?.["balance"],
        (await third.kv.get(`account/${account}`))?.value,
      ].map(Number);
      const expected = BALANCES[outcome ?? (balances[0] === 100 ? "aborted" : "committed")];
      assert.deepEqual({ when, balances }, { when, balances: expected });
    }
  }

  test("transfers finish and preserve the total balance, regardless of the phase in which their coordinator is killed", async (t) => {
    const transfers = await crash(await startCluster(t, 3), EVERY_PHASE);
    for (const [index, participant] of [postgres, mariadb, store].entries()) {
      const prepared = transfers.filter(({ point }) => point[index]?.includes("prepare") && point[index] !== COMMITTED);
      assert.deepEqual(await inDoubt(participant, transfers), prepared);
    }
    await using _recovery = threePhaseRecovery([postgres, mariadb, store], BACKGROUND).start();
    await finished(transfers, postgres, mariadb, store);
    await assertAtomic(transfers);
  });

  test("if the killed cluster is itself a participant, its client resolves the PostgreSQL and MariaDB branches while the cluster is down", async (t) => {
    const cluster = await startCluster(t);
    await using q = await connect(cluster.endpoints, { ...CLIENT, transactions: BACKGROUND });
    const transfers = await crash(cluster, EVERY_PHASE, q);
    q.transactions.use(postgres, mariadb);
    await finished(transfers, postgres, mariadb);
    cluster.member(0).start();
    await finished(transfers, new StoreParticipant("kv", q.store));
    await assertAtomic(transfers, q);
  });

  test("quorate txn lists, shows and resolves in-doubt transactions", async (t) => {
    const cluster = await startCluster(t);
    await using q = await connect(cluster.endpoints, CLIENT);
    const transfers = await crash(cluster, [ALL_PREPARED, ALL_PRE_COMMITTED], q);
    const [prepared = "", preCommitted = ""] = transfers.map(({ name }) => name);
    const cwd = cleanup.adopt(createProject(), (path) => rmSync(path, { recursive: true }));
    writeFileSync(
      join(cwd, "participants.js"),
      `import { mariadb, postgres } from "quorate";
      export default [
        postgres("postgres", "${servers.postgres.connectionString}"),
        async () => mariadb("mariadb", ${JSON.stringify(servers.mariadb.address)}),
      ];`,
    );
    const env = {
      QUORATE_ENDPOINTS: cluster.endpoints.join(),
      QUORATE_COMMAND_TIMEOUT: "60s",
      QUORATE_DIAL_TIMEOUT: "50ms",
    };
    const txn = async (code: number, ...words: readonly string[]): Promise<CommandOutcome> => {
      const outcome = await quorate(["txn", ...words, "--participants", "participants.js"], { cwd, env });
      assert.equal(outcome.code, code, outcome.stderr);
      return outcome;
    };

    const listed = await txn(0, "list");
    assert.match(listed.stderr, /continuing without the cluster/);
    assert.match(listed.stdout, new RegExp(`^${prepared}\t.*mariadb=prepared`, "m"));
    assert.match(listed.stdout, new RegExp(`^${preCommitted}\t.*mariadb=preCommitted`, "m"));
    const [shown] = (
      JSON.parse((await txn(0, "show", prepared, "-w", "json")).stdout) as { transactions: TransactionView[] }
    ).transactions;
    assert.equal(shown?.protocol, "3pc");
    assert.deepEqual(shown.participants, { postgres: "prepared", mariadb: "prepared", kv: "unregistered" });

    assert.match((await txn(1, "resolve", preCommitted, "--abort")).stderr, /cannot be aborted/);
    assert.match((await txn(0, "resolve", preCommitted, "--commit")).stdout, /\tcommitting\t/);
    for (const one of [postgres, mariadb]) assert.deepEqual(await inDoubt(one, transfers), [transfers[0]]);

    cluster.member(0).start();
    await cluster.ready();
    env.QUORATE_DIAL_TIMEOUT = "60s";
    assert.match((await txn(0, "resolve", preCommitted, "--commit")).stdout, /\tcommitted\t/);
    assert.match((await txn(0, "resolve", prepared, "--abort")).stdout, /\taborted\t/);
    assert.deepEqual(await q.transactions.list(), []);
    await assertAtomic(transfers, q);
  });

  test("recovery waits while only a minority of participants is up, decides once a majority is, and applies the decision to the last one to restart", async (t) => {
    const transfers = await crash(await startCluster(t), IN_DOUBT_EVERYWHERE);
    await Promise.all([servers.postgres.kill(), servers.mariadb.kill()]);
    await using recovery = threePhaseRecovery([postgres, mariadb, store], BACKGROUND);
    await eventually(
      "recovery reports each transfer as waiting",
      async () => {
        const errors = (await recovery.recover()).errors.map(String).join("\n");
        for (const { name } of transfers) assert.ok(errors.includes(name), errors);
      },
      { withinMs: 120_000 },
    );
    assert.deepEqual(await inDoubt(store, transfers), transfers);

    await servers.postgres.restart();
    recovery.start();
    await finished(transfers, postgres, store);

    await servers.mariadb.restart();
    await finished(transfers, mariadb);
    await assertAtomic(transfers);
  });
});
