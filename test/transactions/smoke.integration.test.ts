/** The main guarantees of two-phase and three-phase commit across PostgreSQL, MariaDB and a store, for the gate. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { after, before, describe, type TestContext, test } from "node:test";
import { prefixRange, rangeRequest } from "../../src/client/kv/requests.ts";
import { connect, type Participant, type Quorate } from "../../src/index.ts";
import { OWNERS } from "../../src/transactions/coordinator/records.ts";
import { StoreParticipant } from "../../src/transactions/store/store-participant.ts";
import { ClusterUnderTest } from "../support/cluster.ts";
import { eventually } from "../support/eventually.ts";
import { missing } from "../support/programs.ts";
import { type Ledgers, moveMoney } from "./move-money.ts";
import { type AccountsDatabase, KINDS } from "./participants/accounts.ts";
import { BALANCES, type CoordinatorSettings, type KillPoint, type Step } from "./three-phase/transfer.ts";

type Outcome = keyof typeof BALANCES;

const CALL = { timeoutMs: 120_000 };
const CLIENT = { ...CALL, connectTimeoutMs: 120_000, sessionTtlMs: 600_000 };
const DATABASES = KINDS.filter(({ name }) => name !== "MySQL");
const skip = DATABASES.map(({ program }) => missing(program)).find(Boolean) ?? false;

describe("transactions across PostgreSQL, MariaDB and a store", { skip, timeout: 900_000 }, () => {
  const cleanup = new AsyncDisposableStack();
  const databases: AccountsDatabase[] = [];
  let cluster: ClusterUnderTest;
  let postgres: Ledgers["postgres"];
  let mariadb: Ledgers["mariadb"];
  let lastAccount = 100;

  before(async () => {
    for (const kind of DATABASES) databases.push(cleanup.adopt(await kind.start(), (one) => one.stop()));
    cluster = cleanup.adopt(await ClusterUnderTest.start({ size: 1 }), (one) => one.stop());
    postgres = cleanup.adopt(databases[0].participant({ name: "postgres" }), (one) => one.close());
    mariadb = cleanup.adopt(databases[1].participant({ name: "mariadb" }), (one) => one.close());
    await databases[0].query("CREATE TABLE receipts (id INT UNIQUE DEFERRABLE INITIALLY DEFERRED)");
  });
  after(() => cleanup.disposeAsync());

  const open = (takeoverMs = 600_000): Promise<Quorate> =>
    connect(cluster.endpoints, { ...CLIENT, transactions: { sweepMs: 200, takeoverMs } });

  async function openAccount(q: Quorate): Promise<number> {
    const account = ++lastAccount;
    for (const database of databases) await database.query(`INSERT INTO accounts VALUES (${account}, 100)`);
    await q.kv.put(`account/${account}`, "100");
    return account;
  }

  async function untilNothingInDoubt(...participants: Participant<object>[]): Promise<void> {
    for (const one of participants) {
      const check = async () => assert.deepEqual(await one.inDoubt(CALL), []);
      await eventually(`${one.name} has nothing in doubt`, check, { withinMs: 30_000, everyMs: 200 });
    }
  }

  /** `FOR UPDATE` also shows that the rows are no longer locked. */
  async function assertOutcome(q: Quorate, account: number, outcome: Outcome): Promise<void> {
    await untilNothingInDoubt(postgres, mariadb, new StoreParticipant("kv", q.store));
    const select = `SELECT balance FROM accounts WHERE id = ${account} FOR UPDATE`;
    const rows = await Promise.all(databases.map((database) => database.query(select)));
    const stored = await q.kv.get(`account/${account}`);
    assert.deepEqual([...rows.map(([row]) => row["balance"]), Number(stored?.value)], BALANCES[outcome]);
  }

  /** Starts a coordinator, and waits until it has stalled with one transfer at each point. */
  async function stall(t: TestContext, q: Quorate, program: string, cases: readonly [KillPoint, Outcome][]) {
    const transfers = await Promise.all(
      cases.map(async ([point, outcome]) => ({ point, outcome, account: await openAccount(q) })),
    );
    const [postgresPort, mariadbPort] = databases.map(({ port }) => port);
    const settings: CoordinatorSettings = {
      cluster: cluster.endpoints,
      postgresPort,
      mariadbPort,
      store: null,
      transfers,
    };
    const child = fork(new URL(program, import.meta.url), [JSON.stringify(settings)], { execArgv: [] });
    const exited = once(child, "exit");
    const kill = async (): Promise<void> => {
      child.kill("SIGKILL");
      await exited;
    };
    t.after(kill);
    const [names] = await Promise.race([once(child, "message"), exited]);
    assert.ok(Array.isArray(names), "the coordinator exited before its kill points");
    return { transfers, kill };
  }

  for (const protocol of ["2pc", "3pc"] as const) {
    const transfer = (q: Quorate, account: number, end = async (_tx) => {}) =>
      q.transaction(
        async (tx) => {
          await moveMoney(tx, { postgres, mariadb, kv: q.kv }, account);
          await end(tx);
        },
        { ...CALL, protocol },
      );

    test(`${protocol}: a transfer commits everywhere`, async () => {
      await using q = await open();
      const account = await openAccount(q);
      await transfer(q, account);
      await assertOutcome(q, account, "committed");
    });

    test(`${protocol}: a transfer whose callback throws changes nothing`, async () => {
      await using q = await open();
      const account = await openAccount(q);
      await assert.rejects(
        transfer(q, account, () => Promise.reject(new Error("cancelled"))),
        /cancelled/,
      );
      await assertOutcome(q, account, "aborted");
    });

    test(`${protocol}: a transfer that PostgreSQL refuses to prepare changes nothing`, async () => {
      await using q = await open();
      const account = await openAccount(q);
      const breakDeferredConstraint = (tx) => tx.on(postgres).query("INSERT INTO receipts VALUES (1), (1)");
      await assert.rejects(transfer(q, account, breakDeferredConstraint), { code: "TRANSACTION_ABORTED" });
      await assertOutcome(q, account, "aborted");
    });

    test(`${protocol}: a transfer that loses its MariaDB connection before the vote changes nothing`, async () => {
      await using q = await open();
      const account = await openAccount(q);
      const disconnect = async (tx) => {
        const { rows } = await tx.on(mariadb).query("SELECT CONNECTION_ID() AS id");
        await databases[1].query(`KILL CONNECTION ${rows[0].id}`);
      };
      await assert.rejects(transfer(q, account, disconnect), { code: "TRANSACTION_ABORTED" });
      await assertOutcome(q, account, "aborted");
    });
  }

  test("2pc: recovery leaves a live coordinator alone, and after its crash commits only what it had decided", async (t) => {
    const prepared: Step[] = ["prepare"];
    const committed: Step[] = ["prepare", "commit"];
    await using q = await open();
    const { transfers, kill } = await stall(t, q, "two-phase-coordinator.ts", [
      [[prepared, prepared, []], "aborted"],
      [[[], prepared, prepared], "aborted"],
      [[committed, prepared, prepared], "committed"],
      [[prepared, committed, prepared], "committed"],
    ]);
    q.transactions.use(postgres, mariadb);
    await q.transactions.recover(CALL);
    assert.deepEqual([(await postgres.inDoubt(CALL)).length, (await mariadb.inDoubt(CALL)).length], [2, 3]);

    await kill();
    // Ends the coordinator's session at once. A TTL short enough to wait for could expire early on a loaded machine.
    const owners = await q.store.range({ ...rangeRequest(OWNERS), ...prefixRange(OWNERS) });
    for (const { lease } of owners.kvs) await q.store.revokeLease(lease);
    for (const { account, outcome } of transfers) await assertOutcome(q, account, outcome);
  });

  test("3pc: the databases finish their transfers while the coordinator and its cluster are down", async (t) => {
    const prepared: Step[] = ["record", "prepare"];
    const preCommitted: Step[] = [...prepared, "preCommit"];
    const committed: Step[] = [...preCommitted, "commit"];
    await using q = await open(1);
    const { transfers, kill } = await stall(t, q, "three-phase/coordinator.ts", [
      [[prepared, [], []], "aborted"],
      [[prepared, ["record"], prepared], "aborted"],
      [[prepared, prepared, prepared], "aborted"],
      [[prepared, preCommitted, preCommitted], "committed"],
      [[preCommitted, prepared, committed], "committed"],
      [[committed, committed, prepared], "committed"],
    ]);
    // Makes the client read its cluster's ID, which it needs to abort a partly prepared transaction.
    await q.transactions.list();
    await Promise.all([kill(), cluster.member(0).end("SIGKILL")]);

    q.transactions.use(postgres, mariadb);
    await untilNothingInDoubt(postgres, mariadb);
    cluster.member(0).start();
    for (const { account, outcome } of transfers) await assertOutcome(q, account, outcome);
  });
});
