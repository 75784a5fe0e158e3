/** How many clients a port may take, so that the member itself never runs out of file descriptors. */
import { readFileSync } from "node:fs";
import type { Environment } from "../../environment.ts";
import { onceAMinute } from "../../shared/node/throttle.ts";

/** Of one port, however many descriptors there are. */
const MAX_CONNECTIONS = 10_000;
const MIN_CONNECTIONS = 16;
/**
 * Descriptors that clients never get, or a quarter of all, if that is more: a log that cannot open its next file ends the
 * member, and one whose links broke could not make new ones.
 */
const RESERVED_DESCRIPTORS = 128;

/** @param descriptors that the process may have open at once; Infinity: not known */
export function maxConnectionsPerPort(ports: number, descriptors: number): number {
  const free = descriptors - Math.max(RESERVED_DESCRIPTORS, descriptors / 4);
  const perPort = Number.isFinite(descriptors) ? Math.floor(free / Math.max(1, ports)) : MAX_CONNECTIONS;
  return Math.min(MAX_CONNECTIONS, Math.max(MIN_CONNECTIONS, perPort));
}

/** Says in the log that clients are turned away: with the first one, then once a minute at most. */
export function createRejectionLogger(
  { clock, logger }: Pick<Environment, "clock" | "logger">,
  connections: number,
): () => void {
  return onceAMinute(clock, (count) => {
    const reason = `rejecting new clients: a listener reached its limit of ${connections} connections`;
    const advice = "check for clients that leak connections, or raise the open file limit (ulimit -n)";
    logger.warn({ connections, turnedAway: count }, `${reason}; ${advice}`);
  });
}

/** What `ulimit -n` says of this process (Node raises it as far as it may); Infinity where the system does not tell. */
export function descriptorLimit(): number {
  try {
    const [, limit] = /^Max open files\s+(\d+)/m.exec(readFileSync("/proc/self/limits", "latin1")) ?? [];
    return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}
