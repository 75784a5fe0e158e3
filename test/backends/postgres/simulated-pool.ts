/** A pool in virtual time, on a server whose connections can be slow, queued or silent. */
import { setImmediate as settle } from "node:timers/promises";
import { Logins } from "../../../src/backends/postgres/connection/logins.ts";
import { Pool } from "../../../src/backends/postgres/connection/pool.ts";
import { OperationContext } from "../../../src/client/context/operation-context.ts";
import { ManualClock } from "../../../src/shared/grpc/testing/manual-clock.ts";

/** @param slots how many connections the server serves. Further ones wait for a slot. */
export function simulatedPool({ size = 4, slots = 100, openMs = 0, isEager = false, total = Infinity } = {}) {
  const clock = new ManualClock();
  const server = { slots, openMs, dialled: 0, closed: 0, peak: 0 };
  const connections = new Set<{ isSilent: boolean; serve(): void }>();
  const serveQueue = () => {
    for (const connection of [...connections].slice(0, server.slots)) connection.serve();
  };
  const dial = () => {
    const [served, closed] = [Promise.withResolvers<void>(), Promise.withResolvers<never>()];
    const close = () => {
      if (!connections.delete(connection)) return;
      server.closed++;
      connection.isOpen = false;
      closed.reject(new Error("closed"));
      serveQueue();
    };
    const serve = () => void clock.after(server.openMs, () => connection.isSilent || served.resolve());
    const connection = { isOpen: true, isSilent: false, closed: closed.promise, serve, end: close, destroy: close };
    connections.add(connection);
    server.dialled++;
    server.peak = Math.max(server.peak, connections.size);
    serveQueue();
    return { connection, opened: Promise.race([served.promise, closed.promise]) };
  };
  const pool = new Pool({ name: "the server", dial, logins: new Logins(clock) }, clock, size, isEager, () => total);
  /** Runs a statement of `ms`. Resolves to how long it waited for a connection, or to the code of its error. */
  const use = async (ms: number, purpose = "call", timeoutMs = 60_000) => {
    using ctx = OperationContext.forRequest(clock, { label: "get", timeoutMs }, () => undefined);
    const since = clock.now();
    const work = (connection) => {
      const waitedMs = clock.now() - since;
      const response = new Promise((done) => clock.after(ms, () => connection.isSilent || done(waitedMs)));
      return Promise.race([response, connection.closed]);
    };
    return await pool.use(ctx, work, purpose === "lease", purpose).catch((error) => error.code ?? error.message);
  };
  const calls = (count: number, ms: number) => Promise.all(Array.from({ length: count }, () => use(ms)));
  /** Lets `ms` pass, and returns the result of `running`, which must have ended by then. */
  const pass = async (ms: number, running?) => {
    await settle();
    for (let left = ms; left > 0; left -= 5) {
      clock.advance(5);
      await settle();
    }
    return await Promise.race([running, settle("still running")]);
  };
  const silence = () => {
    for (const connection of connections) connection.isSilent = true;
  };
  return { pool, server, connections, serveQueue, silence, use, calls, pass };
}
