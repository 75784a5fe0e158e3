/** The `snapshot` subcommands, with the flags and output of etcdctl (save) and etcdutl (status, restore). */
import { type Command, Option } from "commander";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { formatCount } from "../backup/format.ts";
import { incompleteWarning, saveUnlessIncomplete } from "../backup/incomplete.ts";
import { readOffline } from "../backup/offline.ts";
import { Progress } from "../backup/progress.ts";
import type { SnapshotStatus } from "../backup/snapshot-reader.ts";
import { addClientOptions, createCommandContext, type Output, withClient } from "../client-options.ts";
import { valueOf } from "../client-settings.ts";
import type { ReadOptions } from "../etcd-snapshot/snapshot-file.ts";
import { usageError } from "../failure.ts";
import { hexId, plainRows, table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { CONFIG_FILE_FLAG, variableOf } from "../serve/flags.ts";
import type { Setting } from "../serve/sources.ts";
import { type Terminal, warn } from "../terminal.ts";
import { formatSize } from "./endpoint.ts";
import { setHelp } from "./help.ts";

/** Flags that are shared with `serve` and parsed by the same code. */
const MEMBER_FLAGS: readonly (readonly [name: string, value: string, help: string])[] = [
  ["data-dir", "path", "directory to create; must be missing or empty (default: <name>.quorate)"],
  ["name", "text", "name of this member (default: default)"],
  ["initial-cluster", "members", "all members of the new cluster, as name=peer-url,... (default: only this one)"],
  ["initial-cluster-token", "text", "token of the new cluster"],
  ["initial-advertise-peer-urls", "urls", "peer URLs of this member (default: http://localhost:2380)"],
  ["engine", "name", "consensus engine of the new cluster: raft, paxos or zab (default: raft)"],
  ["phase2-quorum", "number", "commit quorum, for --engine paxos (default: a majority)"],
];

interface RestoreFlags {
  readonly bumpRevision?: number;
  readonly markCompacted?: boolean;
  readonly skipHashCheck?: boolean;
  readonly walDir?: string;
}

export function addSnapshot(program: Command, terminal: Terminal): void {
  const group = program
    .command("snapshot")
    .description("Save, inspect, restore and export snapshots of a member's keys, history, leases and users.");
  addSave(group, terminal);
  addStatus(group, terminal);
  addRestore(group, terminal);
  addExport(group, terminal);
}

function reporting(terminal: Terminal): Pick<ReadOptions, "progress" | "warn"> {
  return {
    progress: new Progress((line) => terminal.err(`quorate: ${line}\n`)),
    warn: (message) => warn(terminal, message),
  };
}

function addSave(group: Command, terminal: Terminal): void {
  const command = group
    .command("save")
    .argument("<file>", "output file, replaced atomically after its checksum is verified")
    .option("--data-dir <path>", "save a shared data directory, or that of a stopped member (after quorum loss)");
  setHelp(
    command,
    "Download a snapshot from the first reachable endpoint, or read it from a stopped member's directory. Without a quorum, password logins fail: use --data-dir.",
    [
      "quorate snapshot save /var/backups/quorate.db",
      "quorate snapshot save --data-dir /var/lib/quorate /var/backups/survivor.db",
    ],
  );
  addClientOptions(command).action(async (path: string) => {
    const { print } = createCommandContext(terminal, command);
    const report = (saved: SnapshotStatus): void =>
      print({ ...statusOutput(saved), plain: () => byteStringOfText(`Snapshot saved at ${path}\n`) });
    const { downloadSnapshot, saveKeyspace } = await import("../backup/snapshot-save.ts");
    const options = reporting(terminal);
    const offline = await readOffline(terminal, command);
    if (offline === null)
      return await withClient(terminal, command, async ({ client }) =>
        report(await downloadSnapshot(client, path, options)),
      );
    const { keyspace, shortfall } = offline;
    report(
      await saveUnlessIncomplete(path, shortfall, (to) => saveKeyspace(keyspace, to, shortfall !== null, options)),
    );
  });
}

function addStatus(group: Command, terminal: Terminal): void {
  const command = group
    .command("status")
    .argument("<file>", "snapshot of Quorate, or of etcd 3.4 to 3.7")
    .option("-w, --write-out <format>", "output format: simple, table, json or fields (default: simple)");
  addSwitch(command, "skip-hash-check", "continue even if the SHA-256 checksum is wrong or missing");
  setHelp(command, "Verify a snapshot's checksum, and print its hash, revision, key count, size and storage version.", [
    "quorate snapshot status /var/backups/quorate.db -w table",
  ]);
  command.action(async (path: string, { skipHashCheck = false }: Pick<RestoreFlags, "skipHashCheck">) => {
    const isFields = valueOf(command, terminal, "writeOut").text === "fields";
    const surroundings = isFields ? null : createCommandContext(terminal, command);
    const { isEtcdSnapshot } = await import("../etcd-snapshot/snapshot-file.ts");
    if (isEtcdSnapshot(path)) (await import("../serve/heap.ts")).raiseHeapLimit();
    const { snapshotStatus } = await import("../backup/snapshot-status.ts");
    const file = await snapshotStatus(path, { ...reporting(terminal), skipHashCheck });
    if (file.incomplete === true) warn(terminal, incompleteWarning(path));
    if (surroundings === null) terminal.out(statusOutput(file).fields);
    else surroundings.print(statusOutput(file));
  });
}

function statusOutput({ hash, revision, keys, size, version }: SnapshotStatus): Output & { readonly fields: string } {
  const rows = [[hash.toString(16), String(revision), String(keys), formatSize(size), version]];
  return {
    plain: () => plainRows(rows, ", "),
    table: () => table(["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"], rows),
    json: () => ({ hash, revision, totalKey: keys, totalSize: size, version }),
    fields: `"Hash" : ${hash}\n"Revision" : ${revision}\n"Keys" : ${keys}\n"Size" : ${size}\n"Version" : ${version}\n`,
  };
}

function addRestore(group: Command, terminal: Terminal): void {
  const command = group.command("restore").argument("<file>", "snapshot of Quorate, or of etcd 3.4 to 3.7");
  const settings = new Map<string, Setting>();
  for (const [name, value, help] of MEMBER_FLAGS) {
    command.option(`--${name} <${value}>`, help);
    command.on(`option:${name}`, (text: string) => settings.set(name, { text, source: `--${name}` }));
  }
  command.option(
    "--bump-revision <number>",
    "add this to the revision; 0 keeps the revision and the history (default: raise it to a number derived from the clock)",
    wholeNumber(0),
  );
  addSwitch(command, "mark-compacted", "compact up to the raised revision; required with --bump-revision above 0");
  addSwitch(command, "skip-hash-check", "restore even if the SHA-256 checksum is wrong or missing");
  command
    .option("--wal-dir <path>", "ignored: the log is always in the data directory")
    .option("--initial-memory-map-size <bytes>", "ignored: Quorate maps no files");
  setHelp(
    command,
    "Create one member's data directory from a snapshot. Run it for each member, with the same file and cluster flags. Without --initial-cluster, the directory is a complete single-member cluster.",
    [
      "quorate snapshot restore quorate.db --data-dir /var/lib/quorate --name m1 --initial-advertise-peer-urls http://10.0.0.1:2380 \\",
      "  --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380",
      "quorate snapshot restore /var/backups/quorate.db --data-dir /var/lib/quorate",
      "quorate snapshot restore etcd.db --bump-revision 0 --data-dir /var/lib/quorate",
    ],
  );
  command.action(async (path: string, flags: RestoreFlags) => {
    const { notingFailure } = await import("../backup/staging.ts");
    const { nodeDisk } = await import("../../shared/node/disk.ts");
    const { dataDirOf } = await import("../serve/config.ts");
    await notingFailure(nodeDisk, dataDirOf(settings), () => restore(terminal, path, settings, flags));
  });
}

async function restore(
  terminal: Terminal,
  path: string,
  settings: ReadonlyMap<string, Setting>,
  { bumpRevision, markCompacted = false, skipHashCheck = false, walDir }: RestoreFlags,
): Promise<void> {
  if (bumpRevision !== undefined && bumpRevision > 0 !== markCompacted)
    throw usageError(`--bump-revision is ${bumpRevision}: ${markCompacted ? "remove" : "add"} --mark-compacted`);
  const config = (await import("../serve/config.ts")).serveConfig(settings);
  // This can restart the process, which would repeat earlier warnings.
  (await import("../serve/heap.ts")).raiseHeapLimit();
  if (walDir) warn(terminal, `--wal-dir ${JSON.stringify(walDir)} is ignored: the log is in the data directory`);
  warnOfIgnoredVariables(terminal, settings);
  const { restoreSnapshot } = await import("../backup/snapshot-restore.ts");
  const { members, keys, revision, clusterId } = await restoreSnapshot(path, {
    ...config,
    bumpRevision,
    skipHashCheck,
    ...reporting(terminal),
  });
  for (const { id, peerUrls } of members) terminal.out(`added member ${hexId(id)} at ${peerUrls.join(",")}\n`);
  terminal.out(
    `restored ${formatCount(keys)} to ${config.dataDir}: cluster ${hexId(clusterId)}, revision ${revision}\n`,
  );
}

/** `serve` reads these variables, so it could start an empty cluster beside the restored directory. */
function warnOfIgnoredVariables(terminal: Terminal, settings: ReadonlyMap<string, Setting>): void {
  const warnIfSet = (name: string, remedy: string): void => {
    const own = variableOf(name);
    const variable = [own, own.replace("QUORATE", "ETCD")].find((candidate) => terminal.env[candidate]);
    if (variable !== undefined)
      warn(terminal, `${variable}=${JSON.stringify(terminal.env[variable])} is ignored by snapshot restore: ${remedy}`);
  };
  for (const [name] of MEMBER_FLAGS) if (!settings.has(name)) warnIfSet(name, `pass --${name}`);
  if (!settings.has("data-dir")) warnIfSet(CONFIG_FILE_FLAG, "pass --data-dir and the cluster's flags");
}

function addExport(group: Command, terminal: Terminal): void {
  const command = group
    .command("export")
    .argument("<file>", "snapshot of Quorate")
    .argument("<output>", "etcd snapshot to create; must be missing or empty")
    .option("--passwords <file>", "JSON object with the password that each named user gets in etcd");
  setHelp(
    command,
    "Convert a snapshot to etcd's format, for etcdutl snapshot restore. Passwords that were set in Quorate cannot be converted: give them in --passwords.",
    [
      "quorate snapshot export quorate.db back.db",
      "quorate snapshot export quorate.db back.db --passwords passwords.json",
    ],
  );
  command.action(async (path: string, output: string, { passwords }: { readonly passwords?: string }) => {
    (await import("../serve/heap.ts")).raiseHeapLimit();
    const { exportSnapshot } = await import("../etcd-snapshot/export-snapshot.ts");
    const { keyCount, revision, auth } = await exportSnapshot(path, output, { ...reporting(terminal), passwords });
    terminal.out(
      `exported ${formatCount(keyCount)} to ${output}: revision ${revision}, authentication ${auth.isEnabled ? "enabled" : "disabled"}\n`,
    );
  });
}

/**
 * Adds a boolean flag that also accepts Go's `--name=true` and `--name=false`. These are separate options, because an
 * option with an optional value would consume a following file name.
 */
function addSwitch(command: Command, name: string, help: string): void {
  const option = new Option(`--${name}`, help);
  command.addOption(option);
  for (const value of [true, false])
    command.addOption(new Option(`--${name}=${value}`).hideHelp().implies({ [option.attributeName()]: value }));
}
