/** Simulates a failover to a standby that has the prepare of a branch, but not its commit. */
import assert from "node:assert/strict";
import { encodeRecord } from "../../../src/transactions/protocol/three-phase/record.ts";
import { type Process, ThreePhaseWorld } from "./three-phase-world.ts";

/** Commits a transaction, and then another, so that the first one's decision is deleted. */
export async function committed(protocol: "2pc" | "3pc", waitMs = 2_000) {
  const world = new ThreePhaseWorld();
  const one = world.spawn();
  const name = await world.runUntil(one.write("key", { protocol }));
  await world.runUntil(one.write("later", { protocol }));
  await world.advance(waitMs);
  assert.equal(world.records, 0);
  const failOver = (database = world.a, state: "prepared" | "preCommitted" | null = null) => {
    database.values.delete("key");
    database.getOrCreateBranch(name).writes.set("key", "value");
    database.prepare(name);
    if (state === null) return;
    const header = { participants: ["a", "b", "c"], createdAt: Math.round(one.store.clock.wallClock()) };
    const lastAttempt = state === "prepared" ? 0 : 1;
    database.records.set(name, encodeRecord({ ...header, state, lastElected: 1, electedBy: null, lastAttempt }));
  };
  const recover = ({ q, a, b, c } = one) => world.runUntil(q.transactions.use(a, b, c).recover());
  return { world, one, name, failOver, recover };
}

/** Calls `onRead` with the number of keys in each response from the audit log. It may throw. */
export function onAuditRead({ store }: Process, onRead: (keys: number) => void): void {
  const range = store.range.bind(store);
  store.range = async (request, call) => {
    const response = await range(request, call);
    if (request.key.startsWith("txn/audit/")) onRead(response.kvs.length);
    return response;
  };
}
