/** Formats the results of the `files` subcommands as plain text, tables or JSON. */
import type { FileGcReport, FileInfo, FileVerifyReport } from "../../client/files/types.ts";
import type { Output } from "../client-options.ts";
import { escapeText } from "../commands/work-arguments.ts";
import type { JsonObject } from "../format/json.ts";
import { plainRows, table } from "../format/table.ts";
import { sizeText } from "./progress.ts";

export function fileOutput(file: FileInfo): Output {
  return { ...listOutput([file]), json: () => fileJson(file) };
}

export function listOutput(files: readonly FileInfo[]): Output {
  const rows = (size: (bytes: number) => string): string[][] =>
    files.map((it) => [escapeText(it.path), size(it.size), new Date(it.modifiedAt).toISOString(), String(it.revision)]);
  return {
    plain: () => plainRows(rows(String), "\t"),
    table: () => table(["PATH", "SIZE", "MODIFIED", "REVISION"], rows(sizeText)),
    json: () => ({ files: files.map(fileJson) }),
  };
}

export function deletedOutput(path: string): Output {
  return {
    plain: () => "",
    table: () => table(["DELETED"], [[escapeText(path)]]),
    json: () => ({ path, deleted: true }),
  };
}

export function verifyOutput({ files, bytes, problems }: FileVerifyReport): Output {
  const rows = problems.map((it) =>
    [it.path, it.storage, it.repaired ? "repaired" : it.kind, it.message].map(escapeText),
  );
  const repaired = problems.filter((it) => it.repaired).length;
  const summary = `files checked: ${files} (${sizeText(bytes)}), bad copies: ${problems.length}, repaired: ${repaired}\n`;
  return {
    plain: () => plainRows(rows, "\t") + summary,
    table: () => (rows.length === 0 ? "" : table(["PATH", "STORAGE", "STATE", "DETAIL"], rows)) + summary,
    json: () => ({ files, bytes, problems: problems.map((problem) => ({ ...problem })) }),
  };
}

export function gcOutput({ deleted, bytes, kept }: FileGcReport, dryRun: boolean): Output {
  const action = dryRun ? "would delete" : "deleted";
  return {
    plain: () => `${action}: ${deleted} (${sizeText(bytes)}), unreferenced but kept: ${kept}\n`,
    table: () => table([action.toUpperCase(), "SIZE", "KEPT"], [[String(deleted), sizeText(bytes), String(kept)]]),
    json: () => ({ deleted, bytes, kept, dryRun }),
  };
}

function fileJson({ path, size, checksum, revision, modifiedAt, object }: FileInfo): JsonObject {
  return { path, size, checksum, revision, modifiedAt, object };
}
