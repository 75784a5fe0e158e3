/**
 * Formats human-readable output for `-w table`. Keys and values are shown as text, and unprintable bytes are escaped so
 * that they never reach the terminal.
 */
import Table from "cli-table3";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type {
  ByteString,
  DeleteRangeResult,
  KeyValue,
  PutResult,
  RangeResult,
  TxnResult,
  WatchEvent,
} from "../../shared/wire/kv.ts";
import { hexEscaped, type PlainOptions, plainDefaults } from "./plain.ts";

/** Renders a bordered table without colours. Control characters in cells are escaped, except line breaks and tabs. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const result = new Table({ head: [...head], style: { head: [], border: [] } });
  for (const row of rows) result.push(row.map((cell) => escapeControls(cell, { multiline: true })));
  return `${result.toString()}\n`;
}

/** Formats rows as plain output, one line each, with control characters escaped. */
export function plainRows(rows: readonly (readonly string[])[], separator: string): ByteString {
  return rows.map((row) => byteStringOfText(`${row.map((cell) => escapeControls(cell)).join(separator)}\n`)).join("");
}

const strictUtf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Decodes UTF-8 and escapes control characters as `\xNN`. If the input is not valid UTF-8, every byte is escaped. */
export function printable(bytes: ByteString): string {
  let text: string;
  try {
    text = strictUtf8.decode(Buffer.from(bytes, "latin1"));
  } catch {
    return hexEscaped(bytes);
  }
  return text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, (char) =>
    hexEscaped(Buffer.from(char, "utf8").toString("latin1")),
  );
}

export function hexId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

const keyValueHead = ["KEY", "VALUE", "CREATED", "MODIFIED", "VERSION", "LEASE"];

function keyValueRow(kv: KeyValue, options: PlainOptions): string[] {
  const show = options.hex ? hexEscaped : printable;
  return [
    show(kv.key),
    options.keysOnly ? "" : show(kv.value),
    String(kv.createRevision),
    String(kv.modRevision),
    String(kv.version),
    kv.lease === 0n ? "" : hexId(kv.lease),
  ];
}

export function rangeTable(result: RangeResult, options: PlainOptions): string {
  if (options.countOnly) return table(["COUNT"], [[String(result.count)]]);
  return table(
    keyValueHead,
    result.kvs.map((kv) => keyValueRow(kv, options)),
  );
}

export function putTable(revision: number, result: PutResult, options: PlainOptions): string {
  const summary = table(["RESULT", "REVISION"], [["OK", String(revision)]]);
  return result.prevKv === null ? summary : summary + table(keyValueHead, [keyValueRow(result.prevKv, options)]);
}

export function deleteTable(revision: number, result: DeleteRangeResult, options: PlainOptions): string {
  const summary = table(["DELETED", "REVISION"], [[String(result.deleted), String(revision)]]);
  if (result.prevKvs.length === 0) return summary;
  return (
    summary +
    table(
      keyValueHead,
      result.prevKvs.map((kv) => keyValueRow(kv, options)),
    )
  );
}

export function txnTable(revision: number, result: TxnResult, opOptions: readonly PlainOptions[]): string {
  const parts = result.responses.map((op, index) => {
    const options = opOptions[index] ?? plainDefaults;
    switch (op.type) {
      case "range":
        return rangeTable(op.result, options);
      case "put":
        return putTable(op.revision, op.result, options);
      case "deleteRange":
        return deleteTable(op.revision, op.result, options);
      case "txn":
        return txnTable(op.revision, op.result, []);
    }
  });
  return table(["RESULT", "REVISION"], [[result.succeeded ? "SUCCESS" : "FAILURE", String(revision)]]) + parts.join("");
}

export function eventTable(events: readonly WatchEvent[], options: PlainOptions): string {
  return table(
    ["EVENT", ...keyValueHead],
    events.map((event) => [event.type.toUpperCase(), ...keyValueRow(event.kv, options)]),
  );
}
