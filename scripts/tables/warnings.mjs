// The tables of warnings, from the comments of `WarningCode`.
import { code, table } from "./markdown.mjs";
import { describedCodes, read } from "./sources.mjs";

export function warningTables() {
  const sections = describedCodes(read("src/shared/arguments/warning-codes.ts"));
  const rowOf = (warning) => [code(warning.code), warning.text];
  return new Map(sections.entries().map(([heading, codes]) => [heading, table(["Code", "Cause"], codes.map(rowOf))]));
}
