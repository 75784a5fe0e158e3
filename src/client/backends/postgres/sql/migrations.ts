/** The versions of the schema. A released migration never changes: add another. */

import { adminFunctions } from "./admin.ts";
import { guardFunctions } from "./guard.ts";
import { historyFunctions } from "./history.ts";
import { inboxSql } from "./inbox.ts";
import { keyLimitFunctions } from "./key-limit.ts";
import { leasedKeyFunctions } from "./leased-keys.ts";
import { leaseFunctions } from "./leases.ts";
import type { Schema } from "./schema.ts";
import { smallWriteProcedure } from "./small-write.ts";
import { sharedFunctions, tables } from "./tables.ts";
import { readFunctions, writeFunctions } from "./transactions.ts";

/** Entry n upgrades version n to n + 1, and records that in the table `meta`. */
const MIGRATIONS: readonly (readonly ((schema: Schema) => string)[])[] = [
  [
    tables,
    sharedFunctions,
    leasedKeyFunctions,
    readFunctions,
    writeFunctions,
    smallWriteProcedure,
    leaseFunctions,
    historyFunctions,
    guardFunctions,
    inboxSql,
    adminFunctions,
    keyLimitFunctions,
  ],
];

export const SCHEMA_VERSION: number = MIGRATIONS.length;

/** Returns the statements that upgrade an existing schema from `version`, which is 0 if it has no tables yet. */
export function upgradeSql(schema: Schema, version: number, to: number = SCHEMA_VERSION): string {
  return MIGRATIONS.slice(version, to)
    .flatMap((parts) => parts.map((part) => part(schema)))
    .join("");
}
