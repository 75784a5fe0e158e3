/** The name of a table, as parsed from the text of a MariaDB or MySQL statement. */
import { headOf, type Statement } from "../sql-tokens.ts";

export interface TableName {
  /** Null means the connection's default database. */
  readonly database: string | null;
  readonly table: string;
}

const MODIFIERS: ReadonlySet<string> = new Set(["low_priority", "high_priority", "delayed", "quick", "ignore", "into"]);

/** Returns true if the statement cannot write, except through stored functions. */
export function isRead(statement: Statement): boolean {
  return /^(?:\( )*(?:select|show) /.test(headOf(statement));
}

/**
 * Returns true if the statement's tables may be named outside its text, as with EXECUTE or mysql2's `??` placeholder
 * for identifiers.
 */
export function isDynamic(statement: Statement): boolean {
  return (
    statement[0]?.word === "execute" ||
    statement.some(({ word }, at) => word === "?" && statement[at + 1]?.word === "?")
  );
}

/**
 * Returns the target table of INSERT, REPLACE, LOAD DATA, or a single-table UPDATE or DELETE, and null for any other
 * statement.
 */
export function writtenTable(statement: Statement): TableName | null {
  const word = (index: number): string => statement[index]?.word ?? "";
  const keyword = word(0);
  if (!["insert", "replace", "update", "delete", "load"].includes(keyword)) return null;
  let at = keyword === "load" ? statement.findIndex((token) => token.word === "table") + 1 : 1;
  while (MODIFIERS.has(word(at))) at++;
  if (at === 0 || (keyword === "delete" && word(at++) !== "from")) return null;
  const isQualified = word(at + 1) === ".";
  const database = isQualified ? (statement[at]?.name ?? null) : null;
  if (isQualified) at += 2;
  // In a multi-table UPDATE the first table may be one that is only read.
  const afterAlias = at + (word(at + 1) === "as" ? 3 : 2);
  if (keyword === "update" && word(at + 1) !== "set" && word(afterAlias) !== "set") return null;
  const table = statement[at]?.name ?? "";
  return table === "" || table === "?" ? null : { database, table };
}
