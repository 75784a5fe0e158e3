/** Ways to write the same row or key in several stores. Each loop has its own row. */
import type { Pool as MysqlPool } from "mysql2/promise";
import type pg from "pg";
import type { Quorate } from "../../src/client/api/quorate.ts";
import { mariadb } from "../../src/client/transactions/databases/mariadb/mariadb.ts";
import { postgres } from "../../src/client/transactions/databases/postgres/postgres.ts";
import type { GlobalTransaction } from "../../src/client/transactions/global-transaction.ts";
import type { Branch, Participant } from "../../src/client/transactions/participant.ts";

/** Rows that are there before. */
export const ROWS = 128;
const CALL = { timeoutMs: 60_000 };
const UPDATE = "UPDATE accounts SET balance = balance + 1 WHERE id = ";

/** What is written to. */
export interface Servers {
  readonly q: Quorate;
  readonly postgres: pg.Pool;
  readonly mariadb: MysqlPool;
}

/** One store. @param row below `ROWS` */
export interface Place {
  readonly name: string;
  /** By itself: durable when it is answered. */
  write(row: number): Promise<unknown>;
  writeIn(tx: GlobalTransaction, row: number): Promise<unknown>;
  /** A branch with the write in it, without a coordinator; null: such a place has none to show. */
  readonly branch: ((transaction: string, row: number) => Promise<Prepared>) | null;
}

/** What a branch is, once its work is done. */
export interface Prepared {
  prepare(): Promise<unknown>;
  commit(): Promise<void>;
}

/** How the writes are made. */
export interface Way {
  readonly name: string;
  /** Null: these stores do not support it. */
  of(places: readonly Place[]): ((row: number) => Promise<unknown>) | null;
}

export function placesOf(servers: Servers): readonly Place[] {
  const { q } = servers;
  const orders = postgres("postgres", servers.postgres);
  const stock = mariadb("mariadb", servers.mariadb);
  return [
    {
      name: "PostgreSQL",
      write: (row) => servers.postgres.query(`${UPDATE}${row}`),
      writeIn: (tx, row) => tx.on(orders).query(`${UPDATE}${row}`),
      branch: (transaction, row) => branchOf(orders, transaction, (branch) => branch.handle.query(`${UPDATE}${row}`)),
    },
    {
      name: "MariaDB",
      write: (row) => servers.mariadb.query(`${UPDATE}${row}`),
      writeIn: (tx, row) => tx.on(stock).query(`${UPDATE}${row}`),
      branch: (transaction, row) => branchOf(stock, transaction, (branch) => branch.handle.query(`${UPDATE}${row}`)),
    },
    {
      name: "Quorate",
      write: (row) => q.kv.put(`account/${row}`, "1"),
      writeIn: (tx, row) => tx.on(q.kv).put(`account/${row}`, "1"),
      branch: null,
    },
  ];
}

let transactions = 0;

export const WAYS: readonly Way[] = [
  {
    name: "plain writes, no transaction",
    of: (places) => async (row) => {
      for (const place of places) await place.write(row);
    },
  },
  {
    name: "prepared and committed by hand",
    of: (places) => {
      const begins = places.flatMap(({ branch }) => branch ?? []);
      if (begins.length < places.length) return null;
      return async (row) => {
        const name = `quorate-bench-${process.pid}-${++transactions}`;
        const branches: Prepared[] = [];
        for (const begin of begins) branches.push(await begin(name, row));
        await Promise.all(branches.map((branch) => branch.prepare()));
        await Promise.all(branches.map((branch) => branch.commit()));
      };
    },
  },
];

/** What is measured. */
export function coordinated(q: Quorate, protocol: "2pc" | "3pc"): Way {
  return {
    name: `q.transaction, ${protocol.toUpperCase()}`,
    of: (places) => (row) =>
      q.transaction(
        async (tx) => {
          for (const place of places) await place.writeIn(tx, row);
        },
        { ...CALL, protocol },
      ),
  };
}

async function branchOf<Handle>(
  participant: Participant<Handle>,
  transaction: string,
  work: (branch: Branch<Handle>) => Promise<unknown>,
): Promise<Prepared> {
  const branch = await participant.begin(transaction, CALL);
  await work(branch);
  return { prepare: () => branch.prepare(CALL), commit: () => participant.commit(transaction, CALL) };
}
