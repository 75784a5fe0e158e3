/** Checks the server variables that a branch depends on, and sets the timeout variables. */
import { settingsError } from "../errors.ts";

/** The server variables at the connection's first use. A variable that the server does not have is absent. */
export type Variables = ReadonlyMap<string, string>;

/**
 * The server's timeout variables. `perSecond` is the number of the variable's units in one second. With `keepsLower`, a
 * stricter value that the application has set stays in effect.
 */
const TIMEOUTS: readonly { readonly name: string; readonly perSecond: number; readonly keepsLower: boolean }[] = [
  // `innodb_lock_wait_timeout` applies to row locks, and `lock_wait_timeout` to table and metadata locks.
  { name: "innodb_lock_wait_timeout", perSecond: 1, keepsLower: false },
  { name: "lock_wait_timeout", perSecond: 1, keepsLower: true },
  // The next two variables exist only in MariaDB.
  { name: "idle_transaction_timeout", perSecond: 1, keepsLower: false },
  { name: "max_statement_time", perSecond: 1, keepsLower: true },
  // This variable exists only in MySQL, and applies only to SELECT.
  { name: "max_execution_time", perSecond: 1_000, keepsLower: true },
];

const NAMES = [
  "version",
  "sql_mode",
  "autocommit",
  "innodb_flush_log_at_trx_commit",
  "xa_detach_on_prepare",
  ...TIMEOUTS.map(({ name }) => name),
];

export const SHOW_VARIABLES: string = `SHOW SESSION VARIABLES WHERE Variable_name IN ('${NAMES.join("', '")}')`;

/** Returns the statement that limits every wait to `seconds`, or restores the original values if `seconds` is null. */
export function setTimeouts(original: Variables, seconds: number | null): string {
  const assignments = TIMEOUTS.filter(({ name }) => original.has(name)).map(({ name, perSecond, keepsLower }) => {
    const before = Number(original.get(name));
    // 0 means "do not wait" for lock_wait_timeout, and "no limit" for the statement timeouts.
    const maxValue = keepsLower && (before > 0 || name === "lock_wait_timeout") ? before : Number.POSITIVE_INFINITY;
    return `${name} = ${seconds === null ? before : Math.min(maxValue, seconds * perSecond)}`;
  });
  return `SET SESSION ${assignments.join(", ")}`;
}

export function isMariadb(variables: Variables): boolean {
  return /mariadb/i.test(variables.get("version") ?? "") || variables.has("idle_transaction_timeout");
}

/** Whether XA PREPARE separates a branch from its session. That is MySQL's default; MariaDB has no such setting. */
export function detachesOnPrepare(variables: Variables): boolean {
  return variables.get("xa_detach_on_prepare") === "ON";
}

/** @throws QuorateError `DATABASE_SETTINGS` if the server is too old */
export function checkVersion(description: string, variables: Variables): void {
  const version = variables.get("version") ?? "";
  const [product, minVersion] = isMariadb(variables) ? ["MariaDB", "10.5.2"] : ["MySQL", "8.0.29"];
  if (versionNumber(version) < versionNumber(minVersion)) {
    throw settingsError(
      description,
      `${product} ${version} is too old for two-phase commit: upgrade to ${minVersion} or later`,
    );
  }
}

/** @throws QuorateError `DATABASE_SETTINGS` if a crash could lose a prepare or a commit */
export function checkDurability(description: string, variables: Variables): void {
  const flush = variables.get("innodb_flush_log_at_trx_commit");
  if (flush !== "1" && flush !== "3") {
    throw settingsError(
      description,
      `innodb_flush_log_at_trx_commit is ${flush}, so a crash can lose prepared transactions: set it to 1`,
    );
  }
}

function versionNumber(version: string): number {
  const [major = 0, minor = 0, patch = 0] = version.split(".").map((part) => Number.parseInt(part, 10));
  return (major * 1_000 + minor) * 1_000 + patch;
}
