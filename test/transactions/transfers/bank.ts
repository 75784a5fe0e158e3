/**
 * Test fixture with accounts in PostgreSQL, MariaDB and a Quorate cluster, and worker processes that transfer money
 * between them.
 */

import type { Pool as MysqlPool } from "mysql2/promise";
import type pg from "pg";
import { connect } from "../../../src/api/connect.ts";
import type { Quorate } from "../../../src/api/quorate.ts";
import { assert } from "../../../src/errors.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { within } from "../../support/eventually.ts";
import { MariadbServer } from "../../support/mariadb-server.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import type { Seeded } from "../../support/seeded.ts";
import { type AnyParticipant, participantAt } from "../participants/participant-at.ts";
import { type Contents, Ledger } from "./ledger-check.ts";
import { ACCOUNTS_PER_PARTICIPANT, INITIAL_BALANCE, type ParticipantName, type WorkerMessage } from "./messages.ts";
import { WorkerProcess } from "./worker-process.ts";

const WORKERS = 3;
/** TTL of the sessions to which the coordinators' transactions are attached. */
export const TTL_MS = 3_000;
const STOPPED_WITHIN_MS = 90_000;
/** Time allowed for a worker to start. The machine may be busy, and members and databases may be down. */
const READY_WITHIN_MS = 240_000;

export class Bank {
  readonly cluster: ClusterUnderTest;
  readonly postgres: PostgresServer;
  readonly mariadb: MariadbServer;
  readonly ledger: Ledger = new Ledger();
  /** Unexpected errors and exits of workers. Any entry fails the test. */
  readonly unexpectedErrors: string[] = [];
  readonly #random: Seeded;
  readonly #pools: { readonly postgres: pg.Pool; readonly mariadb: MysqlPool };
  workers: WorkerProcess[] = [];
  #workersStarted = 0;

  private constructor(cluster: ClusterUnderTest, postgres: PostgresServer, mariadb: MariadbServer, random: Seeded) {
    this.cluster = cluster;
    this.postgres = postgres;
    this.mariadb = mariadb;
    this.#random = random;
    this.#pools = { postgres: postgres.pool({ max: 2 }), mariadb: mariadb.pool({ connectionLimit: 2 }) };
  }

  static async open(random: Seeded): Promise<Bank> {
    const starting = [ClusterUnderTest.start(), PostgresServer.start(), MariadbServer.start()] as const;
    const started = await Promise.allSettled(starting);
    const failed = started.find((result) => result.status === "rejected");
    if (failed !== undefined) {
      for (const result of started) if (result.status === "fulfilled") await result.value.stop();
      throw failed.reason;
    }
    const bank = new Bank(...(await Promise.all(starting)), random);
    try {
      await bank.#createAccounts();
      await Promise.all(Array.from({ length: WORKERS }, () => bank.#startWorker()));
    } catch (error) {
      await bank.close();
      throw error;
    }
    return bank;
  }

  /** Kills a worker with SIGKILL and starts a replacement. */
  async replace(worker: WorkerProcess): Promise<void> {
    this.workers = this.workers.filter((other) => other !== worker);
    await worker.kill();
    await this.#startWorker();
  }

  assertNoErrors(): void {
    assert(this.unexpectedErrors.length === 0, this.unexpectedErrors.slice(0, 3).join("\n"));
  }

  /** Asks all workers to finish their current transfers, and asserts that each exits with code 0. */
  async stopWorkers(): Promise<void> {
    const { workers } = this;
    this.workers = [];
    for (const worker of workers) worker.stop();
    for (const worker of workers) {
      const exitStatus = await within(`${worker.name} exits`, STOPPED_WITHIN_MS, worker.ended);
      assert(exitStatus === "exit code 0", `${worker.name} exited with ${exitStatus}:\n${worker.log}`);
    }
  }

  /**
   * Connects a client that runs no transfers. It recovers the transactions that workers left unfinished, and is used to
   * check the final state.
   */
  async connectAuditor(): Promise<{ readonly q: Quorate; readonly participants: readonly AnyParticipant[] }> {
    const q = await connect(this.cluster.endpoints);
    const participants = [
      participantAt("PostgreSQL", "postgres", this.postgres.port, 4),
      participantAt("MariaDB", "mariadb", this.mariadb.port, 4),
    ];
    q.transactions.use(...participants);
    return { q, participants };
  }

  /**
   * Lists all prepared transactions in both databases, the branch and lock keys in the store, and the unfinished
   * transactions that `transactions.list()` reports.
   */
  async leftovers(q: Quorate): Promise<readonly string[]> {
    const { rows } = await this.#pools.postgres.query<{ gid: string }>("SELECT gid FROM pg_prepared_xacts");
    const [xids] = await this.#pools.mariadb.query("XA RECOVER");
    const keys: string[] = [];
    for (const prefix of ["branch", "write", "read", "range"]) {
      for await (const { key } of q.kv.range({ prefix: `txn/${prefix}/` })) keys.push(key);
    }
    const views = await q.transactions.list();
    const open = views.filter(({ state }) => state !== "committed" && state !== "aborted");
    return [
      ...open.map(({ name, state, waiting }) => `${name} is ${state}, and waits for ${waiting.join(", ")}`),
      ...rows.map(({ gid }) => `PostgreSQL: ${gid}`),
      ...(xids as { readonly data: unknown }[]).map(({ data }) => `MariaDB: ${String(data)}`),
      ...keys,
    ];
  }

  async contents(q: Quorate): Promise<ReadonlyMap<ParticipantName, Contents>> {
    const readContents = async (query: (text: string) => Promise<readonly object[]>): Promise<Contents> => {
      const balances = (await query("SELECT id, balance FROM accounts")) as { id: number; balance: number }[];
      const applied = (await query("SELECT id FROM made")) as { id: string }[];
      return {
        balances: new Map(balances.map(({ id, balance }) => [id, balance])),
        applied: new Set(applied.map(({ id }) => id)),
      };
    };
    const balances = new Map<number, number>();
    const applied = new Set<string>();
    for await (const entry of q.kv.range({ prefix: "bank/account/" }))
      balances.set(Number(lastSegment(entry.key)), Number(entry.text()));
    for await (const { key } of q.kv.range({ prefix: "bank/made/" })) applied.add(lastSegment(key));
    return new Map<ParticipantName, Contents>([
      ["postgres", await readContents(async (text) => (await this.#pools.postgres.query<object>(text)).rows)],
      ["mariadb", await readContents(async (text) => (await this.#pools.mariadb.query(text))[0] as object[])],
      ["kv", { balances, applied }],
    ]);
  }

  async close(): Promise<void> {
    const { workers } = this;
    this.workers = [];
    await Promise.all(workers.map((worker) => worker.kill()));
    await Promise.all([this.#pools.postgres.end(), this.#pools.mariadb.end()]);
    await Promise.all([this.postgres.stop(), this.mariadb.stop(), this.cluster.stop()]);
  }

  async #createAccounts(): Promise<void> {
    const accounts = Array.from({ length: ACCOUNTS_PER_PARTICIPANT }, (_, account) => account);
    const statements = [
      "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)",
      "CREATE TABLE made (id VARCHAR(60) PRIMARY KEY)",
      `INSERT INTO accounts VALUES ${accounts.map((account) => `(${account}, ${INITIAL_BALANCE})`).join(", ")}`,
    ];
    for (const statement of statements) {
      await this.#pools.postgres.query(statement);
      await this.#pools.mariadb.query(statement);
    }
    await using q = await connect(this.cluster.endpoints);
    for (const account of accounts) await q.kv.put(`bank/account/${account}`, String(INITIAL_BALANCE));
  }

  async #startWorker(): Promise<void> {
    const name = `w${++this.#workersStarted}`;
    const { endpoints } = this.cluster;
    const ports = { postgres: this.postgres.port, mariadb: this.mariadb.port };
    const settings = { name, endpoints, ...ports, seed: this.#random.below(2 ** 31), ttlMs: TTL_MS };
    const worker = new WorkerProcess(settings, (message) => this.#onMessage(message));
    this.workers.push(worker);
    void worker.ended.then((exitStatus) => {
      if (this.workers.includes(worker))
        this.unexpectedErrors.push(`${name} exited unexpectedly with ${exitStatus}:\n${worker.log}`);
    });
    try {
      await within(`${name} is ready`, READY_WITHIN_MS, Promise.race([worker.ready, worker.ended]));
    } catch (error) {
      throw new Error(`${(error as Error).message}\n${worker.log}\n${this.cluster.logs()}`, { cause: error });
    }
  }

  #onMessage(message: WorkerMessage): void {
    switch (message.type) {
      case "begins":
        return this.ledger.recordStart(message.transfer);
      case "ended":
        return this.ledger.recordOutcome(message.id, message.outcome, message.cause);
      case "broken":
        this.unexpectedErrors.push(message.message);
        return;
      case "ready":
    }
  }
}

function lastSegment(key: string): string {
  return key.split("/").at(-1) ?? "";
}
