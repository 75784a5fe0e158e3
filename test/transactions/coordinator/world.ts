/**
 * A fixture in virtual time: clients that run transactions on shared databases. Each client is a simulated process that
 * can be paused and killed.
 */
import assert from "node:assert/strict";
import { Quorate } from "../../../src/api/quorate.ts";
import type { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { type MemoryClient, MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../../src/client/kv/requests.ts";
import type { GlobalTransactionOptions } from "../../../src/transactions/options.ts";
import { MemoryDatabase, MemoryParticipant } from "../../../src/transactions/testing/memory-participant.ts";

/** A client process with its own connections to the store and the databases. */
export interface ClientProcess extends MemoryClient {
  readonly q: Quorate;
  readonly store: MemoryStore;
  readonly orders: MemoryParticipant;
  readonly stock: MemoryParticipant;
  /** Kills the process, like `kill -9`. */
  die(): void;
}

export class TransactionWorld extends MemoryWorld {
  readonly orders: MemoryDatabase = new MemoryDatabase("orders");
  readonly stock: MemoryDatabase = new MemoryDatabase("stock");

  startProcess(): ClientProcess {
    const client = this.client();
    const { clock } = client.store;
    const orders = new MemoryParticipant(this.orders, clock);
    const stock = new MemoryParticipant(this.stock, clock);
    return {
      ...client,
      q: new Quorate(client.store, { sessionTtlMs: 4_000 }),
      orders,
      stock,
      die: () => {
        client.process.kill();
        orders.crash();
        stock.crash();
      },
    };
  }

  keys(prefix: string): string[] {
    const { key, rangeEnd } = prefixRange(prefix);
    return this.server.keyspace.range(rangeRequest(key, { rangeEnd })).kvs.map((kv) => kv.key);
  }

  value(key: string): string | null {
    return this.server.keyspace.range(rangeRequest(key)).kvs[0]?.value ?? null;
  }

  /** Returns whether transaction `number` is visible in the orders database, the stock database and the store. */
  visibility(number: number): readonly boolean[] {
    const key = String(number);
    return [this.orders.values.has(key), this.stock.values.has(key), this.value(`order/${key}`) !== null];
  }

  /** Asserts that no branch is in doubt and no lock remains. */
  assertClean(): void {
    assert.deepEqual(this.orders.inDoubt, []);
    assert.deepEqual(this.stock.inDoubt, []);
    assert.deepEqual([...this.keys("txn/branch/"), ...this.keys("txn/write/"), ...this.keys("txn/read/")], []);
    assert.deepEqual(this.keys("txn/range/"), []);
  }

  /** Asserts that transaction `number` is visible at all participants or at none. Returns true if it is visible. */
  assertAtomic(number: number): boolean {
    const [first, ...others] = this.visibility(number);
    for (const other of others)
      assert.equal(other, first, `transaction ${number} is only partly visible: [${this.visibility(number).join()}]`);
    return first === true;
  }
}

/** Runs a transaction that writes a key for order `number` to both databases and to the store. */
export function placeOrder(
  { q, orders, stock }: ClientProcess,
  number: number,
  options: GlobalTransactionOptions = {},
): Promise<void> {
  return q.transaction(async (tx) => {
    await tx.on(orders).set(String(number), "placed");
    await tx.on(stock).set(String(number), "taken");
    await tx.on(q.kv).put(`order/${number}`, "placed");
  }, options);
}
