/** Steps that the tests of routed notifications share. */
import assert from "node:assert/strict";
import pg from "pg";
import { OperationContext } from "../../../src/client/context/operation-context.ts";
import { eventually } from "../../support/eventually.ts";
import { LIMIT } from "./clients.ts";

export const WITHIN = { withinMs: 60_000 };

/** Records the statements and the notifications of all connections of this process, until the test ends. */
export function traffic(t) {
  const seen = { statements: [], notifications: [], drops: (_notification) => false };
  const { query, emit } = pg.Client.prototype as never as Record<string, (...args: unknown[]) => unknown>;
  t.after(() => Object.assign(pg.Client.prototype, { query, emit }));
  Object.assign(pg.Client.prototype, {
    query(config, ...rest) {
      seen.statements.push(config.text ?? config);
      return query.call(this, config, ...rest);
    },
    emit(event, ...rest) {
      if (event !== "notification") return emit.call(this, event, ...rest);
      seen.notifications.push(rest[0]);
      return seen.drops(rest[0]) || emit.call(this, event, ...rest);
    },
  });
  return seen;
}

export const run = async (type, input: unknown = null) => await (await type.submit(input, LIMIT)).result(LIMIT);

/** Runs tasks until this client is registered for the results of its own. */
export function untilSubscribed(server, q, type): Promise<void> {
  const { id } = q.store.database.schema;
  const isSubscribed = async () => {
    await run(type);
    const query = `SELECT bool_and(needle <> '') AS is_narrow FROM ${id}.interest WHERE listener = $1 AND prefix LIKE '%//t'`;
    assert.deepEqual(await server.query(query, [q.store.routing.listener]), [{ is_narrow: true }]);
  };
  return eventually("the client gets only its own results", isSubscribed, WITHIN);
}

/** Skips the minute for which writes are still broadcast after the last poll of an earlier client. */
export async function endBroadcasts(server, clients): Promise<void> {
  const areRouted = async () => {
    await server.query(`SELECT setval('${clients[0].store.database.schema.id}.broadcast_until', 0)`);
    for (const q of clients) await q.store.maintenance.catchUp(0, newContext(q));
    assert.ok(clients.every((q) => q.store.routing.isOn));
  };
  await eventually("writes are routed", areRouted, WITHIN);
}

export const newContext = (q) => new OperationContext(q.store.clock, LIMIT);
