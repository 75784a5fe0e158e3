/** Methods of writing the same row or key to several stores. Each benchmark loop has its own row. */
import type { Pool as MysqlPool } from "mysql2/promise";
import type pg from "pg";
import type { Quorate } from "../../src/api/quorate.ts";
import { mariadb } from "../../src/transactions/databases/mariadb/mariadb.ts";
import { postgres } from "../../src/transactions/databases/postgres/postgres.ts";
import type { GlobalTransaction } from "../../src/transactions/global-transaction.ts";
import type { Branch, Participant } from "../../src/transactions/participant.ts";

/** The number of rows that are inserted before the benchmark starts. */
export const ROWS = 128;
const CALL = { timeoutMs: 60_000 };
const UPDATE = "UPDATE accounts SET balance = balance + 1 WHERE id = ";

/** The clients of the servers that the benchmark writes to. */
export interface Servers {
  readonly q: Quorate;
  readonly postgres: pg.Pool;
  readonly mariadb: MysqlPool;
}

/** A store that the benchmark writes to. Every `row` argument must be less than `ROWS`. */
export interface TargetStore {
  readonly name: string;
  /** Writes outside a transaction. The write is durable when the promise resolves. */
  write(row: number): Promise<unknown>;
  writeIn(tx: GlobalTransaction, row: number): Promise<unknown>;
  /** Begins a transaction branch without a coordinator and writes in it. Null if the store does not expose branches. */
  readonly branch: ((transaction: string, row: number) => Promise<ManualBranch>) | null;
}

/** A transaction branch that has made its write and is ready to be prepared. */
export interface ManualBranch {
  prepare(): Promise<unknown>;
  commit(): Promise<void>;
}

/** A method of writing to several stores. */
export interface WriteMethod {
  readonly name: string;
  /** Returns a function that writes one row to all the stores, or null if they do not support this method. */
  of(stores: readonly TargetStore[]): ((row: number) => Promise<unknown>) | null;
}

export function storesOf(servers: Servers): readonly TargetStore[] {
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

export const BASELINE_METHODS: readonly WriteMethod[] = [
  {
    name: "plain writes, no transaction",
    of: (stores) => async (row) => {
      for (const store of stores) await store.write(row);
    },
  },
  {
    name: "prepared and committed by hand",
    of: (stores) => {
      const begins = stores.flatMap(({ branch }) => branch ?? []);
      if (begins.length < stores.length) return null;
      return async (row) => {
        const name = `quorate-bench-${process.pid}-${++transactions}`;
        const branches: ManualBranch[] = [];
        for (const begin of begins) branches.push(await begin(name, row));
        await Promise.all(branches.map((branch) => branch.prepare()));
        await Promise.all(branches.map((branch) => branch.commit()));
      };
    },
  },
];

/** Returns the method under test: `q.transaction` with the given protocol. */
export function coordinated(q: Quorate, protocol: "2pc" | "3pc"): WriteMethod {
  return {
    name: `q.transaction, ${protocol.toUpperCase()}`,
    of: (stores) => (row) =>
      q.transaction(
        async (tx) => {
          for (const store of stores) await store.writeIn(tx, row);
        },
        { ...CALL, protocol },
      ),
  };
}

async function branchOf<Handle>(
  participant: Participant<Handle>,
  transaction: string,
  work: (branch: Branch<Handle>) => Promise<unknown>,
): Promise<ManualBranch> {
  const branch = await participant.begin(transaction, CALL);
  await work(branch);
  return { prepare: () => branch.prepare(CALL), commit: () => participant.commit(transaction, CALL) };
}
