/**
 * Parses a transaction in etcdctl's text format:
 *
 *     mod("key1") > "0"                 comparisons, one per line
 *                                       an empty line
 *     put key1 "overwrote key1"         operations to run if all comparisons are true
 *                                       an empty line
 *     get key1 --prefix                 operations to run otherwise
 *
 * A comparison is `target("key") op "value"`. The targets are ver(sion), c(reate), m(od), val(ue) and lease, and the
 * operators are =, !=, < and >. Its strings are double-quoted with Go's escapes, or raw between backquotes. An
 * operation is a `get`, `put` or `del` command line with options, whose words may be quoted with "…" (Go's escapes) or
 * '…' (no escapes). Trailing sections may be omitted.
 */
import { Command, CommanderError } from "commander";
import { isError } from "../errors.ts";
import { hideValues } from "../shared/arguments/secret-text.ts";
import type { ByteString, Compare, RequestOp, TxnRequest } from "../shared/wire/kv.ts";
import { CompareResult, CompareTarget } from "../shared/wire/kv.ts";
import { usageError } from "./failure.ts";
import { type PlainOptions, plainDefaults } from "./format/plain.ts";
import { splitWords, unquoteGo } from "./go-quote.ts";
import {
  addDeleteOptions,
  addGetOptions,
  addPutOptions,
  type DeleteOptions,
  deleteRequest,
  type GetOptions,
  getDisplay,
  getRequest,
  type PutOptions,
  putRequest,
} from "./requests.ts";

export interface ParsedTxn {
  readonly request: TxnRequest;
  /** The formatting options for the result of each operation, per branch. */
  readonly successDisplay: readonly PlainOptions[];
  readonly failureDisplay: readonly PlainOptions[];
}

interface ParsedOperation {
  readonly op: RequestOp;
  readonly display: PlainOptions;
}

/**
 * The maximum number of lines in a transaction. It is enough for three sections at the highest `--max-txn-ops`, 10,000.
 */
const MAX_LINES = 32_000;

/** @throws usageError naming the invalid line */
export function parseTxn(text: string, hex = false): ParsedTxn {
  const lines = text.split(/\r?\n/, MAX_LINES + 1);
  if (lines.length > MAX_LINES)
    throw usageError(
      `the transaction is over the limit of ${MAX_LINES} lines; split it (servers accept 128 operations by default: --max-txn-ops)`,
    );
  let position = 0;
  const parseSection = <T>(parse: (line: string) => T): T[] => {
    const parsed: T[] = [];
    for (; position < lines.length; position++) {
      const line = (lines[position] ?? "").trim();
      if (line === "") {
        position++;
        break;
      }
      parsed.push(withLineNumber(position + 1, lines[position] ?? "", () => parse(line)));
    }
    return parsed;
  };
  const parseOperation = operationParser(hex);
  const compare = parseSection(parseCompare);
  const success = parseSection(parseOperation);
  const failure = parseSection(parseOperation);
  const rest = lines.findIndex((line, index) => index >= position && line.trim() !== "");
  if (rest >= 0) {
    throw usageError(
      `line ${rest + 1} ${JSON.stringify(lines[rest])} is past the end of the transaction: expected three sections, separated by single blank lines`,
    );
  }
  return {
    request: { compare, success: success.map(({ op }) => op), failure: failure.map(({ op }) => op) },
    successDisplay: success.map(({ display }) => display),
    failureDisplay: failure.map(({ display }) => display),
  };
}

function withLineNumber<T>(line: number, text: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (text.includes("\r")) throw usageError(`line ${line} has CR line endings; convert them to LF or CRLF`);
    if (isError(error)) throw usageError(`line ${line}: ${error.message}`);
    throw error;
  }
}

const results: Readonly<Record<string, CompareResult>> = {
  "=": CompareResult.equal,
  "!=": CompareResult.notEqual,
  ">": CompareResult.greater,
  "<": CompareResult.less,
};

const targets: Readonly<Record<string, CompareTarget>> = {
  ver: CompareTarget.version,
  version: CompareTarget.version,
  c: CompareTarget.create,
  create: CompareTarget.create,
  m: CompareTarget.mod,
  mod: CompareTarget.mod,
  val: CompareTarget.value,
  value: CompareTarget.value,
  lease: CompareTarget.lease,
};

const quoted = '("[^"\\\\]*(?:\\\\.[^"\\\\]*)*"|`[^`]*`)';
const compareLine = new RegExp(`^(\\w+)\\s*\\(\\s*${quoted}\\s*\\)\\s*(\\S{1,16}?)\\s*${quoted}$`, "s");

/** @throws usageError if the line is not a valid comparison */
export function parseCompare(line: string): Compare {
  const [, targetWord = "", keyText = "", resultWord = "", valueText = ""] = compareLine.exec(line) ?? [];
  if (targetWord === "") {
    throw usageError(
      `${JSON.stringify(line)} is not a comparison: write target("key") op "value", such as mod("key") > "0"`,
    );
  }
  const target = targets[targetWord];
  if (typeof target !== "number")
    throw usageError(`${JSON.stringify(targetWord)} is not a comparison target: use ver, create, mod, value or lease`);
  const result = results[resultWord];
  if (typeof result !== "number")
    throw usageError(`${JSON.stringify(resultWord)} is not a comparison operator: use =, !=, < or >`);
  const value = unquoteGo(valueText);
  const number = target === CompareTarget.value || target === CompareTarget.lease ? 0 : numberOf(value);
  return {
    result,
    target,
    key: unquoteGo(keyText),
    rangeEnd: "",
    version: target === CompareTarget.version ? number : 0,
    createRevision: target === CompareTarget.create ? number : 0,
    modRevision: target === CompareTarget.mod ? number : 0,
    value: target === CompareTarget.value ? value : "",
    lease: target === CompareTarget.lease ? leaseOf(value) : 0n,
  };
}

function numberOf(value: ByteString): number {
  const number = Number(value);
  if (!/^-?\d+$/.test(value) || !Number.isSafeInteger(number))
    throw usageError(`${JSON.stringify(value)} is not a whole number`);
  return number;
}

function leaseOf(value: ByteString): bigint {
  if (!/^(?:0x)?[0-9a-f]{1,16}$/i.test(value))
    throw usageError(`${JSON.stringify(value)} is not a lease ID: write it in hexadecimal`);
  return BigInt.asIntN(64, BigInt(`0x${value.replace(/^0x/i, "")}`));
}

/**
 * Returns a parser for `get`, `put` and `del` lines. Reuse the parser, because building it costs much more than parsing
 * a line.
 */
export function operationParser(hex: boolean): (line: string) => ParsedOperation {
  let parsed: ParsedOperation | null = null;
  const root = new Command().exitOverride().configureOutput({ writeErr: () => undefined, writeOut: () => undefined });
  const subcommand = (name: string): Command => root.command(name).helpOption(false).allowExcessArguments(false);
  root.helpCommand(false).helpOption(false);
  addGetOptions(subcommand("get")).action((key: string, end: string | undefined, options: GetOptions) => {
    parsed = { op: { type: "range", request: getRequest(key, end, options) }, display: getDisplay(options, hex) };
  });
  addPutOptions(subcommand("put")).action((key: string, value: string | undefined, options: PutOptions) => {
    parsed = {
      op: { type: "put", request: putRequest(key, value ?? null, options) },
      display: { ...plainDefaults, hex },
    };
  });
  addDeleteOptions(subcommand("del")).action((key: string, end: string | undefined, options: DeleteOptions) => {
    parsed = {
      op: { type: "deleteRange", request: deleteRequest(key, end, options) },
      display: { ...plainDefaults, hex },
    };
  });
  return (line) => {
    parsed = null;
    try {
      root.parse(splitWords(line), { from: "user" });
    } catch (error) {
      if (!(error instanceof CommanderError)) throw error;
      const message = hideValues(error.message, splitWords(line));
      const shown = message === error.message ? `${JSON.stringify(line)}: ` : "";
      throw usageError(shown + message.replace(/^error: /, "").replace(/\n/g, " "));
    }
    if (parsed === null) throw usageError(`${JSON.stringify(line)} is not an operation: use get, put or del`);
    return parsed;
  };
}
