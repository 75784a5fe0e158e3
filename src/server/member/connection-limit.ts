/** Limits the client connections per port, to keep clients from using up the member's file descriptors. */
import { readFileSync } from "node:fs";
import type { Environment } from "../../environment.ts";
import { onceAMinute } from "../../shared/node/throttle.ts";

/** Upper bound per port, regardless of the file descriptor limit. */
const MAX_CONNECTIONS = 10_000;
const MIN_CONNECTIONS = 16;
/**
 * The number of descriptors reserved for the member itself. A quarter of the limit is reserved if that is more. Without
 * free descriptors, the member would fail when it opens the next log segment, and could not reconnect to its peers.
 */
const RESERVED_DESCRIPTORS = 128;

/** @param descriptors the process's limit on open files, or Infinity if it is unknown */
export function maxConnectionsPerPort(ports: number, descriptors: number): number {
  const free = descriptors - Math.max(RESERVED_DESCRIPTORS, descriptors / 4);
  const perPort = Number.isFinite(descriptors) ? Math.floor(free / Math.max(1, ports)) : MAX_CONNECTIONS;
  return Math.min(MAX_CONNECTIONS, Math.max(MIN_CONNECTIONS, perPort));
}

/**
 * Returns a function to call for each rejected client. It logs a warning for the first one, and then at most once a
 * minute.
 */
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

/**
 * Returns this process's limit on open files (`ulimit -n`), or Infinity if the system does not report it. Node raises
 * the soft limit to the hard limit at startup.
 */
export function descriptorLimit(): number {
  try {
    const [, limit] = /^Max open files\s+(\d+)/m.exec(readFileSync("/proc/self/limits", "latin1")) ?? [];
    return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
  } catch {
    return Number.POSITIVE_INFINITY;
  }
}
