/** Lets `q.close()` record the outcomes of its running steps before it ends the session that those writes need. */

import type { CallOptions } from "../../client/connection/store.ts";
import { graceMsOf } from "../../client/context/grace.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { REVOKE_TIMEOUT_MS, type SessionSource } from "../../client/session/session.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { SagaRunner } from "./saga-runner.ts";

const runners = new WeakMap<SessionSource, Set<SagaRunner>>();

/** Returns the client's runners that are open or still have a saga. Each runner adds and removes itself. */
export function runnersOf(sessions: SessionSource): Set<SagaRunner> {
  const found = runners.get(sessions) ?? new Set();
  runners.set(sessions, found);
  return found;
}

/**
 * Waits for the running steps, fails those that outlast the grace period or half of a given timeout, records the outcomes
 * and releases the sagas. Without a timeout, it waits for as long as the store confirms writes, since a large output takes
 * many. Never rejects.
 */
export async function shutDownSagas(sessions: SessionSource, options: CallOptions): Promise<void> {
  const open = [...runnersOf(sessions)];
  if (open.length === 0) return;
  const reason = new QuorateError("SESSION_CLOSED", GrpcStatus.cancelled, "the client was closed during the attempt");
  const stopped = Promise.all(open.map((runner) => runner.leave()));
  const stopsWithin = async (timeoutMs: number): Promise<boolean> => {
    using ctx = new OperationContext(sessions.store.clock, { ...options, timeoutMs });
    return await ctx.raceKeepingAlive(stopped).then(
      () => true,
      () => false,
    );
  };
  const { timeoutMs } = options;
  const graceMs = graceMsOf(options);
  if (await stopsWithin(graceMs)) return;
  for (const runner of open) runner.interrupt(reason);
  const writes = (): number => open.reduce((sum, runner) => sum + runner.writes, 0);
  for (;;) {
    const before = writes();
    if (await stopsWithin(timeoutMs === undefined ? REVOKE_TIMEOUT_MS : timeoutMs - graceMs)) return;
    if (timeoutMs !== undefined || writes() === before) break;
  }
  if (open.every(({ running }) => running.length === 0)) return;
  logOf(sessions.store.clock).warnOnce(
    "q.close: the outcomes of running saga steps were not recorded in time; another process resumes the sagas, and counts those attempts as crashed",
    "QUORATE_NOT_HANDED_BACK",
  );
}
