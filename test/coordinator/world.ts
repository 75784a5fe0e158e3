/** Programs that run transactions over the same places, in virtual time, each a process that can be paused and killed. */
import assert from "node:assert/strict";
import { Quorate } from "../../src/client/api/quorate.ts";
import type { MemoryStore } from "../../src/client/connection/testing/memory-store.ts";
import { type MemoryClient, MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../src/client/kv/requests.ts";
import { MemoryDatabase, MemoryParticipant } from "../../src/client/transactions/testing/memory-participant.ts";
import type { GlobalTransactionOptions } from "../../src/client/transactions/transactions.ts";

/** A process with its own way to everything. */
export interface ClientProcess extends MemoryClient {
  readonly q: Quorate;
  readonly store: MemoryStore;
  readonly orders: MemoryParticipant;
  readonly stock: MemoryParticipant;
  /** The process is gone, as by `kill -9`. */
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

  /** Where the transaction of this number has left its mark. */
  visibility(number: number): readonly boolean[] {
    const key = String(number);
    return [this.orders.values.has(key), this.stock.values.has(key), this.value(`order/${key}`) !== null];
  }

  /** Nothing is in doubt, and no lock is left. */
  assertClean(): void {
    assert.deepEqual(this.orders.inDoubt, []);
    assert.deepEqual(this.stock.inDoubt, []);
    assert.deepEqual([...this.keys("txn/branch/"), ...this.keys("txn/write/"), ...this.keys("txn/read/")], []);
    assert.deepEqual(this.keys("txn/range/"), []);
  }

  /** All or nothing. Returns whether it is all. */
  assertAtomic(number: number): boolean {
    const [first, ...others] = this.visibility(number);
    for (const other of others)
      assert.equal(other, first, `transaction ${number} is only partly visible: [${this.visibility(number).join()}]`);
    return first === true;
  }
}

/** A transaction that leaves its number in two databases and the store. */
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
