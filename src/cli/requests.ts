/**
 * The options of `get`, `put` and `del`, and their conversion into requests. Keys and values are byte strings. The
 * subcommands share these definitions with the operations of a `txn` script.
 */
import { type Command, Option } from "commander";
import type { KeyRange } from "../client/kv/list-and-watch.ts";
import { NO_END, prefixRange } from "../client/kv/requests.ts";
import type { ByteString, DeleteRangeRequest, PutRequest, RangeRequest } from "../shared/wire/kv.ts";
import { SortOrder, SortTarget } from "../shared/wire/kv.ts";
import { usageError } from "./failure.ts";
import type { PlainOptions } from "./format/plain.ts";
import { parseLeaseId, wholeNumber } from "./parse-arguments.ts";

interface KeysOptions {
  readonly prefix?: boolean;
  readonly fromKey?: boolean;
}

export interface GetOptions extends KeysOptions {
  readonly rev?: number;
  readonly limit?: number;
  readonly order?: string;
  readonly sortBy?: string;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly printValueOnly?: boolean;
  readonly consistency?: string;
}

export interface PutOptions {
  readonly lease?: bigint;
  readonly prevKv?: boolean;
  readonly ignoreValue?: boolean;
  readonly ignoreLease?: boolean;
}

export interface DeleteOptions extends KeysOptions {
  readonly prevKv?: boolean;
}

function addKeysOptions(command: Command): Command {
  return command
    .option("--prefix", "match all keys with <key> as a prefix")
    .option("--from-key", "match all keys greater than or equal to <key>, in byte order");
}

export function addGetOptions(command: Command): Command {
  addKeysOptions(
    command.argument("<key>", "key, or start of the range").argument("[range_end]", "end of the range (exclusive)"),
  )
    .option("--rev <revision>", "read at this revision (default: latest)", wholeNumber(1))
    .option("--limit <number>", "maximum number of keys to return", wholeNumber(0))
    .option("--order <order>", "sort order: ASCEND or DESCEND")
    .option("--sort-by <field>", "sort field: KEY, CREATE, MODIFY, VERSION or VALUE")
    .option("--keys-only", "print only the keys")
    .option("--count-only", "print only the number of keys")
    .option("--print-value-only", "print only the values (plain output)")
    .addOption(
      new Option("--consistency <mode>", "l: linearizable (default); s: serializable, may be stale").choices([
        "l",
        "s",
      ]),
    );
  return command;
}

export function addPutOptions(command: Command): Command {
  command
    .argument("<key>", "key to write")
    .argument("[value]", "value to write (default: read from standard input)")
    .option("--lease <id>", "attach the key to this lease (hexadecimal ID)", parseLeaseId)
    .option("--prev-kv", "also print the previous key-value pair")
    .option("--ignore-value", "keep the key's current value")
    .option("--ignore-lease", "keep the key's current lease");
  return command;
}

export function addDeleteOptions(command: Command): Command {
  return addKeysOptions(
    command.argument("<key>", "key, or start of the range").argument("[range_end]", "end of the range (exclusive)"),
  ).option("--prev-kv", "also print the deleted key-value pairs");
}

/**
 * Converts a key and its range options into a protocol key range.
 * @throws usageError if more than one of `range_end`, `--prefix` and `--from-key` is given
 */
export function keyRange(key: ByteString, rangeEnd: ByteString | undefined, options: KeysOptions): KeyRange {
  const rangeOptions = [
    rangeEnd !== undefined ? "range_end" : "",
    options.prefix === true ? "--prefix" : "",
    options.fromKey === true ? "--from-key" : "",
  ];
  const used = rangeOptions.filter((option) => option !== "");
  if (used.length > 1) throw usageError(`${used.join(" and ")} are mutually exclusive: use only one`);
  // The protocol does not allow an empty key, so the lowest key is "\0".
  if (options.fromKey === true) return { key: key === "" ? NO_END : key, rangeEnd: NO_END };
  if (options.prefix === true) return prefixRange(key);
  return { key, rangeEnd: rangeEnd ?? "" };
}

const sortOrders: Readonly<Record<string, SortOrder>> = { ASCEND: SortOrder.ascend, DESCEND: SortOrder.descend };

const sortTargets: Readonly<Record<string, SortTarget>> = {
  KEY: SortTarget.key,
  CREATE: SortTarget.create,
  MODIFY: SortTarget.mod,
  VERSION: SortTarget.version,
  VALUE: SortTarget.value,
};

function parseChoice<T>(flag: string, text: string, values: Readonly<Record<string, T>>): T {
  const value = values[text.toUpperCase()];
  if (value === undefined)
    throw usageError(`${flag} ${JSON.stringify(text)} is unknown: use ${Object.keys(values).join(", ")}`);
  return value;
}

/**
 * Builds the request for a `get`.
 * @throws usageError on conflicting options, or an unknown `--sort-by` or `--order` value
 */
export function getRequest(key: ByteString, rangeEnd: ByteString | undefined, options: GetOptions): RangeRequest {
  const { keysOnly = false, countOnly = false, printValueOnly = false } = options;
  if (keysOnly && countOnly) throw usageError("--keys-only and --count-only are mutually exclusive: use only one");
  if (printValueOnly && (keysOnly || countOnly)) {
    throw usageError(
      `--print-value-only and ${keysOnly ? "--keys-only" : "--count-only"} are mutually exclusive: use only one`,
    );
  }
  const sortTarget =
    options.sortBy === undefined ? SortTarget.key : parseChoice("--sort-by", options.sortBy, sortTargets);
  const order = options.order === undefined ? SortOrder.ascend : parseChoice("--order", options.order, sortOrders);
  return {
    ...keyRange(key, rangeEnd, options),
    limit: options.limit ?? 0,
    revision: options.rev ?? 0,
    // Ascending by key is the natural order, and servers respond faster if no sort is requested.
    sortOrder: sortTarget === SortTarget.key && order === SortOrder.ascend ? SortOrder.none : order,
    sortTarget,
    serializable: options.consistency === "s",
    keysOnly,
    countOnly,
    minModRevision: 0,
    maxModRevision: 0,
    minCreateRevision: 0,
    maxCreateRevision: 0,
  };
}

/**
 * @param value the value to write, or null if none was given
 * @throws usageError on conflicting options, or if a required value is missing
 */
export function putRequest(key: ByteString, value: ByteString | null, options: PutOptions): PutRequest {
  const { lease = 0n, prevKv = false, ignoreValue = false, ignoreLease = false } = options;
  if (ignoreLease && lease !== 0n) throw usageError("--ignore-lease and --lease are mutually exclusive: use only one");
  if (ignoreValue && value !== null) throw usageError("--ignore-value cannot be used with a value: remove one of them");
  if (!ignoreValue && value === null) throw usageError("put requires a value after the key");
  return { key, value: value ?? "", lease, prevKv, ignoreValue, ignoreLease };
}

export function deleteRequest(
  key: ByteString,
  rangeEnd: ByteString | undefined,
  options: DeleteOptions,
): DeleteRangeRequest {
  return { ...keyRange(key, rangeEnd, options), prevKv: options.prevKv === true };
}

/** Returns the formatting options for the result of a `get`. */
export function getDisplay(options: GetOptions, hex: boolean): PlainOptions {
  return {
    hex,
    valuesOnly: options.printValueOnly === true,
    keysOnly: options.keysOnly === true,
    countOnly: options.countOnly === true,
  };
}
