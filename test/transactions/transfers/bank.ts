/** Accounts in PostgreSQL, MariaDB and a cluster of Quorate, and the workers that move money between them. */

import type { Pool as MysqlPool } from "mysql2/promise";
import type pg from "pg";
import { connect } from "../../../src/client/api/connect.ts";
import type { Quorate } from "../../../src/client/api/quorate.ts";
import { assert } from "../../../src/errors.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { within } from "../../support/eventually.ts";
import { MariadbServer } from "../../support/mariadb-server.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import type { Seeded } from "../../support/seeded.ts";
import { type AnyParticipant, participantAt } from "../participants/participant-at.ts";
import { Books, type Contents } from "./ledger-check.ts";
import { ACCOUNTS_EACH, BALANCE, type Place, type Said } from "./messages.ts";
import { WorkerProcess } from "./worker-process.ts";

const WORKERS = 3;
/** Of the sessions on which coordinators' transactions hang. */
export const TTL_MS = 3_000;
const STOPPED_WITHIN_MS = 90_000;
/** A process that starts on a busy machine, while members and databases are being killed. */
const READY_WITHIN_MS = 240_000;

export class Bank {
  readonly cluster: ClusterUnderTest;
  readonly postgres: PostgresServer;
  readonly mariadb: MariadbServer;
  readonly books: Books = new Books();
  /** What never should have happened. */
  readonly broken: string[] = [];
  readonly #random: Seeded;
  readonly #pools: { readonly postgres: pg.Pool; readonly mariadb: MysqlPool };
  workers: WorkerProcess[] = [];
  #named = 0;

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
    const failed = started.find((one) => one.status === "rejected");
    if (failed !== undefined) {
      for (const one of started) if (one.status === "fulfilled") await one.value.stop();
      throw failed.reason;
    }
    const bank = new Bank(...(await Promise.all(starting)), random);
    try {
      await bank.#fill();
      await Promise.all(Array.from({ length: WORKERS }, () => bank.#hire()));
    } catch (error) {
      await bank.close();
      throw error;
    }
    return bank;
  }

  /** kill -9 of a worker; another one comes for it. */
  async replace(worker: WorkerProcess): Promise<void> {
    this.workers = this.workers.filter((other) => other !== worker);
    await worker.kill();
    await this.#hire();
  }

  assertWell(): void {
    assert(this.broken.length === 0, this.broken.slice(0, 3).join("\n"));
  }

  /** All workers end what they are at. Each must come to an end by itself. */
  async stopWork(): Promise<void> {
    const { workers } = this;
    this.workers = [];
    for (const worker of workers) worker.stop();
    for (const worker of workers) {
      const how = await within(`${worker.name} ends by itself`, STOPPED_WITHIN_MS, worker.ended);
      assert(how === "exit code 0", `${worker.name} ended with ${how}:\n${worker.log}`);
    }
  }

  /** A program that finishes what others have left, and does nothing else. */
  async auditor(): Promise<{ readonly q: Quorate; readonly participants: readonly AnyParticipant[] }> {
    const q = await connect(this.cluster.endpoints);
    const participants = [
      participantAt("PostgreSQL", "postgres", this.postgres.port, 4),
      participantAt("MariaDB", "mariadb", this.mariadb.port, 4),
    ];
    q.transactions.use(...participants);
    return { q, participants };
  }

  /** All that is prepared, whoever's it is, locks in the store, and what operators see that is not over. */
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

  async contents(q: Quorate): Promise<ReadonlyMap<Place, Contents>> {
    const asked = async (query: (text: string) => Promise<readonly object[]>): Promise<Contents> => {
      const balances = (await query("SELECT id, balance FROM accounts")) as { id: number; balance: number }[];
      const made = (await query("SELECT id FROM made")) as { id: string }[];
      return {
        balances: new Map(balances.map(({ id, balance }) => [id, balance])),
        made: new Set(made.map(({ id }) => id)),
      };
    };
    const balances = new Map<number, number>();
    const made = new Set<string>();
    for await (const entry of q.kv.range({ prefix: "bank/account/" }))
      balances.set(Number(last(entry.key)), Number(entry.text()));
    for await (const { key } of q.kv.range({ prefix: "bank/made/" })) made.add(last(key));
    return new Map<Place, Contents>([
      ["postgres", await asked(async (text) => (await this.#pools.postgres.query<object>(text)).rows)],
      ["mariadb", await asked(async (text) => (await this.#pools.mariadb.query(text))[0] as object[])],
      ["kv", { balances, made }],
    ]);
  }

  async close(): Promise<void> {
    const { workers } = this;
    this.workers = [];
    await Promise.all(workers.map((worker) => worker.kill()));
    await Promise.all([this.#pools.postgres.end(), this.#pools.mariadb.end()]);
    await Promise.all([this.postgres.stop(), this.mariadb.stop(), this.cluster.stop()]);
  }

  async #fill(): Promise<void> {
    const accounts = Array.from({ length: ACCOUNTS_EACH }, (_, account) => account);
    const statements = [
      "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)",
      "CREATE TABLE made (id VARCHAR(60) PRIMARY KEY)",
      `INSERT INTO accounts VALUES ${accounts.map((account) => `(${account}, ${BALANCE})`).join(", ")}`,
    ];
    for (const statement of statements) {
      await this.#pools.postgres.query(statement);
      await this.#pools.mariadb.query(statement);
    }
    await using q = await connect(this.cluster.endpoints);
    for (const account of accounts) await q.kv.put(`bank/account/${account}`, String(BALANCE));
  }

  async #hire(): Promise<void> {
    const name = `w${++this.#named}`;
    const { endpoints } = this.cluster;
    const ports = { postgres: this.postgres.port, mariadb: this.mariadb.port };
    const settings = { name, endpoints, ...ports, seed: this.#random.below(2 ** 31), ttlMs: TTL_MS };
    const worker = new WorkerProcess(settings, (said) => this.#hear(said));
    this.workers.push(worker);
    void worker.ended.then((how) => {
      if (this.workers.includes(worker)) this.broken.push(`${name} ended by itself with ${how}:\n${worker.log}`);
    });
    try {
      await within(`${name} is ready`, READY_WITHIN_MS, Promise.race([worker.ready, worker.ended]));
    } catch (error) {
      throw new Error(`${(error as Error).message}\n${worker.log}\n${this.cluster.logs()}`, { cause: error });
    }
  }

  #hear(said: Said): void {
    switch (said.say) {
      case "begins":
        return this.books.begins(said.transfer);
      case "ended":
        return this.books.ended(said.id, said.fate, said.why);
      case "broken":
        this.broken.push(said.message);
        return;
      case "ready":
    }
  }
}

function last(key: string): string {
  return key.split("/").at(-1) ?? "";
}
