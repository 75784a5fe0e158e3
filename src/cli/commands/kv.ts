/** Implements the `get`, `put`, `del`, `txn` and `compaction` subcommands. */
import type { Command } from "commander";
import { decodeText } from "../../shared/node/text-reader.ts";
import { byteString, byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { addClientOptions, withClient } from "../client-options.ts";
import { usageError } from "../failure.ts";
import { deleteJson, headerJson, putJson, rangeJson, txnJson } from "../format/json.ts";
import { deletePlain, type PlainOptions, plainDefaults, putPlain, rangePlain, txnPlain } from "../format/plain.ts";
import { deleteTable, putTable, rangeTable, table, txnTable } from "../format/table.ts";
import { readRequestBytes, STDIN } from "../input.ts";
import { wholeNumber } from "../parse-arguments.ts";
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
} from "../requests.ts";
import type { Terminal } from "../terminal.ts";
import { parseTxn } from "../txn-text.ts";
import { setHelp } from "./help.ts";

function optionalBytes(text: string | undefined): ByteString | undefined {
  return text === undefined ? undefined : byteStringOfText(text);
}

export function addGet(program: Command, terminal: Terminal): void {
  const command = addGetOptions(program.command("get"));
  setHelp(command, "Read a key or a range of keys.", [
    "quorate get greeting",
    "quorate get config/ --prefix --keys-only",
    "quorate get a m --limit 10 --sort-by MODIFY --order DESCEND -w json",
  ]);
  addClientOptions(command).action(async (key: string, end: string | undefined, options: GetOptions) => {
    const request = getRequest(byteStringOfText(key), optionalBytes(end), options);
    await withClient(terminal, command, async ({ client, hex, print }) => {
      const { range } = await import("../../shared/wire/methods.ts");
      const { header, result } = await client.call(range, request);
      const display = getDisplay(options, hex);
      print({
        plain: () => rangePlain(result, display),
        table: () => rangeTable(result, display),
        json: () => rangeJson(headerJson(header), result),
      });
    });
  });
}

export function addPut(program: Command, terminal: Terminal): void {
  const command = addPutOptions(program.command("put"));
  setHelp(command, "Write a key. If the value starts with a dash, put -- before it.", [
    'quorate put greeting "hello, world"',
    "quorate put online/alice yes --lease 694d8a1c0b2e5f01",
    "quorate put certificate < server.pem",
  ]);
  addClientOptions(command).action(async (key: string, value: string | undefined, options: PutOptions) => {
    const bytes = value ?? (options.ignoreValue === true ? undefined : await valueFromInput(terminal));
    const request = putRequest(
      byteStringOfText(key),
      typeof bytes === "string" ? byteStringOfText(bytes) : (bytes?.value ?? null),
      options,
    );
    await withClient(terminal, command, async ({ client, hex, print }) => {
      const { put } = await import("../../shared/wire/methods.ts");
      const { header, result } = await client.call(put, request);
      const display: PlainOptions = { ...plainDefaults, hex };
      print({
        plain: () => putPlain(result, display),
        table: () => putTable(header.revision, result, display),
        json: () => putJson(headerJson(header), result),
      });
    });
  });
}

/** Reads all of standard input as the value, including any trailing line break. */
async function valueFromInput(terminal: Terminal): Promise<{ readonly value: ByteString }> {
  const bytes = await readRequestBytes(terminal);
  if (bytes.length === 0) {
    throw usageError('put requires a value: pass it after the key ("" for an empty value) or on standard input');
  }
  return { value: byteString(bytes) };
}

export function addDel(program: Command, terminal: Terminal): void {
  const command = addDeleteOptions(program.command("del"));
  setHelp(command, "Delete a key or a range of keys, and print the number deleted.", [
    "quorate del greeting",
    "quorate del config/ --prefix --prev-kv",
  ]);
  addClientOptions(command).action(async (key: string, end: string | undefined, options: DeleteOptions) => {
    const request = deleteRequest(byteStringOfText(key), optionalBytes(end), options);
    await withClient(terminal, command, async ({ client, hex, print }) => {
      const { deleteRange } = await import("../../shared/wire/methods.ts");
      const { header, result } = await client.call(deleteRange, request);
      const display: PlainOptions = { ...plainDefaults, hex };
      print({
        plain: () => deletePlain(result, display),
        table: () => deleteTable(header.revision, result, display),
        json: () => deleteJson(headerJson(header), result),
      });
    });
  });
}

export function addTxn(program: Command, terminal: Terminal): void {
  const command = program.command("txn");
  setHelp(
    command,
    "Run an atomic key-value transaction from standard input. It has three sections, separated by blank lines: " +
      "comparisons, operations to run if all are true, and operations to run otherwise.\n\n" +
      "The subcommands manage distributed (two-phase commit) transactions.",
    [`printf '%s\\n' 'ver("lock") = "0"' '' 'put lock me' '' 'get lock' | quorate txn`],
  );
  addClientOptions(command).action(async () => {
    const text = decodeText(await readRequestBytes(terminal), STDIN);
    await withClient(terminal, command, async ({ client, hex, print }) => {
      const { request, successDisplay, failureDisplay } = parseTxn(text, hex);
      const { txn } = await import("../../shared/wire/methods.ts");
      const { header, result } = await client.call(txn, request);
      const displays = result.succeeded ? successDisplay : failureDisplay;
      print({
        plain: () => txnPlain(result, displays),
        table: () => txnTable(header.revision, result, displays),
        json: () => txnJson(headerJson(header), result),
      });
    });
  });
}

export function addCompaction(program: Command, terminal: Terminal): void {
  const command = program
    .command("compaction")
    .argument("<revision>", "oldest revision to keep", wholeNumber(1))
    .option("--physical", "wait until the old revisions are physically removed");
  setHelp(command, "Discard key history before a revision.", ["quorate compaction 1200"]);
  addClientOptions(command).action(async (revision: number, options: { readonly physical?: boolean }) => {
    await withClient(terminal, command, async ({ client, print }) => {
      const { compact } = await import("../../shared/wire/methods.ts");
      const header = await client.call(compact, { revision, physical: options.physical === true });
      print({
        plain: () => `compacted revision ${revision}\n`,
        table: () => table(["COMPACTED", "REVISION"], [[String(revision), String(header.revision)]]),
        json: () => ({ header: headerJson(header) }),
      });
    });
  });
}
