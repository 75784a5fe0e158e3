/** Defines the `files` subcommands: put, get, ls, rm, verify and gc. */
import { type Command, Option } from "commander";
import type { FileListOptions, FileVerifyOptions, FileVerifyReport } from "../../client/files/types.ts";
import { warnIgnored } from "../argument-checks.ts";
import { addClientOptions } from "../client-options.ts";
import { setHelp } from "../commands/help.ts";
import { longDuration, toArray } from "../commands/work-arguments.ts";
import { ExitCode, usageError } from "../failure.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { type FilesContext, failure, noSuchFile, withFiles } from "./context.ts";
import { deletedOutput, fileOutput, gcOutput, listOutput, verifyOutput } from "./output.ts";
import { Progress } from "./progress.ts";
import { download, upload } from "./transfer.ts";

const HELP = `
--storage accepts:
  directory  ./blobs
  GlusterFS  glusterfs:///mnt/volume/blobs (a local path that must be mounted)
  HDFS       webhdfs://namenode1:9870,namenode2:9870/blobs (swebhdfs:// for TLS)
  S3         s3://bucket/prefix?endpoint=http://minio:9000&region=us-east-1

Exit codes:
  1   other failure
  2   invalid arguments
  65  contents are damaged or missing
  66  the file does not exist
  69  the cluster or a storage is unavailable
  73  --if-revision does not match`;

export function addFiles(program: Command, terminal: Terminal): void {
  const files = setHelp(
    program.command("files"),
    "Store large files in a directory, GlusterFS, HDFS or S3, with their metadata in the cluster. Use the same storages for every command on a file set.",
    ["quorate files put reports 2026/a.pdf ./a.pdf --storage ./blobs", "quorate files ls reports"],
  );
  for (const add of [addPut, addGet, addList, addRemove, addVerify, addGc]) add(files, terminal);
  for (const command of [files, ...files.commands]) command.addHelpText("after", HELP);
}

function subcommand(files: Command, name: string, summary: string, { needsStorage = true } = {}): Command {
  const description = needsStorage
    ? "where contents are stored (required); repeat it for several copies"
    : "not needed: this command uses only the metadata";
  const storage = new Option("--storage <path|url>", description)
    .argParser((text, earlier: readonly string[] | undefined) => [...(earlier ?? []), text])
    .makeOptionMandatory(needsStorage);
  return files.command(name).summary(summary).argument("<name>", "file set name").addOption(storage);
}

/** Returns those of the named flags that were given, to pass as library options with the same names. */
function pickFlags(command: Command, ...names: readonly string[]): object {
  return Object.fromEntries(Object.entries(command.opts()).filter(([name]) => names.includes(name)));
}

function addPut(files: Command, terminal: Terminal): void {
  const command = subcommand(files, "put", "upload a file")
    .argument("<path>", "path in the file set")
    .argument("[source]", "local file, or - for standard input (default: standard input, if redirected)")
    .option("--if-revision <revision>", "fail unless the file has this revision; 0 means absent", wholeNumber(0));
  setHelp(command, "Upload a file to every storage, then create or replace its path atomically.", [
    "quorate files put reports 2026/a.pdf ./a.pdf --storage ./blobs",
    "pg_dump shop | quorate files put dumps shop.sql --storage ./blobs --storage s3://dumps",
  ]);
  addClientOptions(command).action((name: string, path: string, source: string | undefined) =>
    withFiles(terminal, command, name, async (context) => {
      context.print(fileOutput(await upload(context, path, source, pickFlags(command, "ifRevision"))));
    }),
  );
}

function addGet(files: Command, terminal: Terminal): void {
  const command = subcommand(files, "get", "download a file")
    .argument("<path>", "path in the file set")
    .argument("[dest]", "local file, or - for standard output", "-");
  setHelp(command, "Download a file and verify its checksums. If that fails, an existing dest is left unchanged.", [
    "quorate files get reports 2026/a.pdf ./a.pdf --storage ./blobs",
    "quorate files get dumps shop.sql --storage s3://dumps | less",
  ]);
  addClientOptions(command).action((name: string, path: string, dest: string) => {
    if (dest === "" || dest.endsWith("/")) throw usageError(`dest ${JSON.stringify(dest)} has no file name: add one`);
    if (dest === "-") warnIgnored(terminal, command, ["--write-out", "--hex"], "on the contents of a file");
    return withFiles(terminal, command, name, async (context) => {
      const file = await download(context, path, dest);
      if (dest !== "-") context.print(fileOutput(file));
    });
  });
}

function addList(files: Command, terminal: Terminal): void {
  const command = subcommand(files, "ls", "list files", { needsStorage: false })
    .argument("[prefix]", "list only paths that start with this text")
    .option("--limit <count>", "maximum number of files (default: all)", wholeNumber(1))
    .option("--after <path>", "list only paths after this one");
  setHelp(command, "List the path, size, modification time and revision of each file, sorted by path.", [
    "quorate files ls reports 2026/ -w table",
  ]);
  addClientOptions(command).action((name: string, prefix: string = "") =>
    withFiles(terminal, command, name, (context) => list(context, { ...pickFlags(command, "limit", "after"), prefix })),
  );
}

async function list({ files, signal, format, print, terminal }: FilesContext, options: FileListOptions): Promise<void> {
  const listed = files.list({ ...options, signal });
  if (format !== "plain") return print(listOutput(await toArray(listed)));
  for await (const file of listed) {
    print(fileOutput(file));
    await terminal.drained?.();
  }
}

function addRemove(parent: Command, terminal: Terminal): void {
  const command = subcommand(parent, "rm", "delete a file", { needsStorage: false })
    .argument("<path>", "path in the file set")
    .option("--if-revision <revision>", "fail unless the file has this revision", wholeNumber(1));
  setHelp(command, "Delete a file. Its contents stay in the storages until `quorate files gc` removes them.", [
    "quorate files rm reports 2026/a.pdf",
  ]);
  addClientOptions(command).action((name: string, path: string) =>
    withFiles(terminal, command, name, async ({ files, signal, print }) => {
      if (!(await files.delete(path, { ...pickFlags(command, "ifRevision"), signal }))) throw noSuchFile(files, path);
      print(deletedOutput(path));
    }),
  );
}

function addVerify(files: Command, terminal: Terminal): void {
  const command = subcommand(files, "verify", "check every copy, and optionally repair bad ones")
    .argument("[prefix]", "check only paths that start with this text")
    .option("--repair", "rewrite damaged and missing copies from the other storages");
  setHelp(command, "Read every copy of every file and check its checksums. Fails if a bad copy remains.", [
    "quorate files verify reports --repair --storage /disk1/blobs --storage /disk2/blobs",
  ]);
  addClientOptions(command).action((name: string, prefix: string = "", { repair = false }: FileVerifyOptions) =>
    withFiles(terminal, command, name, async (context) => {
      const report = await verify(context, { prefix, repair });
      context.print(verifyOutput(report));
      const remaining = report.problems.filter(({ repaired }) => !repaired);
      if (remaining.length === 0) return;
      if (remaining.every(({ kind }) => kind === "unreadable")) {
        throw failure(ExitCode.unavailable, "some copies could not be read; check their storage");
      }
      const remedy = repair ? "see the details above" : "run with --repair and a storage that has good copies";
      throw failure(ExitCode.damaged, `some copies are damaged or missing; ${remedy}`);
    }),
  );
}

async function verify(
  { files, signal, terminal }: FilesContext,
  options: FileVerifyOptions,
): Promise<FileVerifyReport> {
  using progress = new Progress(terminal);
  return await files.verify({ ...options, signal, onProgress: (_files, bytes) => progress.show(bytes) });
}

function addGc(parent: Command, terminal: Terminal): void {
  const command = subcommand(parent, "gc", "delete contents that no file refers to")
    .option("--grace <duration>", "how long to keep unreferenced contents (default: 168h)", longDuration(0))
    .option("--dry-run", "report what would be deleted, and change nothing")
    .option("--inherited", "after a restore: also collect what the original cluster wrote, if it is gone for good");
  setHelp(
    command,
    "Delete the contents of replaced and deleted files, and of failed uploads. Running uploads are spared. The grace period protects running downloads and the files in your backups.",
    ["quorate files gc reports --storage ./blobs", "quorate files gc reports --grace 24h --dry-run --storage ./blobs"],
  );
  addClientOptions(command).action((name: string, { grace, dryRun = false }: { grace?: number; dryRun?: boolean }) =>
    withFiles(terminal, command, name, async ({ files, signal, print }) => {
      const options = {
        ...pickFlags(command, "inherited"),
        ...(grace !== undefined && { graceMs: grace }),
        dryRun,
        signal,
      };
      print(gcOutput(await files.gc(options), dryRun));
    }),
  );
}
