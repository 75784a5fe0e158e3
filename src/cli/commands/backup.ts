/** Implements the `backup` and `restore` subcommands. */
import { createReadStream } from "node:fs";
import type { Command } from "commander";
import { MAX_BUMPED_REVISION } from "../../server/state-machine/mvcc.ts";
import { readLines } from "../../shared/node/text-reader.ts";
import type { Admin } from "../backup/admin.ts";
import { withCluster } from "../backup/cluster.ts";
import { containsUsers, formatCount, readBackup, type SavedKey, verifyBackup } from "../backup/format.ts";
import { incompleteWarning, type Shortfall, saveUnlessIncomplete } from "../backup/incomplete.ts";
import { readOffline } from "../backup/offline.ts";
import type { RestoreFlags } from "../backup/restore-cluster.ts";
import type { Source } from "../backup/save.ts";
import { addClientOptions, asUsageError, type CommandContext, createCommandContext } from "../client-options.ts";
import { connectionOf, dataDirOf, postgresOf } from "../client-settings.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

/** The longest backup line to accept. Each line holds one key and its value, up to 64 MiB, in base64. */
const MAX_LINE_BYTES = 96 * 1024 ** 2;

export function addBackup(program: Command, terminal: Terminal): void {
  const command = program
    .command("backup")
    .argument("<file>", "output file, replaced atomically when the backup is complete")
    .option("--data-dir <path>", "back up a shared data directory, or that of a stopped member (after quorum loss)")
    .option("--without-files", "exit with 0 although the contents of an embedded store's files are left out");
  setHelp(
    command,
    "Save all keys at one revision, with their leases, and all users and roles. The cluster stays online. Key history is not saved.",
    [
      "quorate backup /var/backups/quorate.jsonl",
      "quorate backup --data-dir /var/lib/quorate /var/backups/last-member.jsonl",
    ],
  );
  addClientOptions(command).action(async (file: string, flags: { readonly withoutFiles?: boolean }) => {
    const surroundings = createCommandContext(terminal, command);
    const { clusterSource, keyspaceSource, save } = await import("../backup/save.ts");
    const { readClusterState, UNREADABLE_USERS } = await import("../backup/users.ts");
    const { filesLeftOut, noticingFiles } = await import("../backup/content-warnings.ts");
    const saveFrom = async (from: Source, shortfall: Shortfall | null): Promise<void> => {
      let hasFiles = false;
      const source: Source = { ...from, keys: () => noticingFiles(from.keys(), () => (hasFiles = true)) };
      const saved = await saveUnlessIncomplete(file, shortfall, (to) => save(to, source, shortfall !== null));
      report(
        surroundings,
        saved,
        `saved ${formatCount(saved.keys)} at revision ${saved.revision}, including ${saved.leased} on leases`,
      );
      if (hasFiles && flags.withoutFiles !== true) filesLeftOut(dataDirOf(command), warningsTo(terminal));
    };
    const offline = await readOffline(terminal, command);
    if (offline !== null) return await saveFrom(keyspaceSource(offline.keyspace), offline.shortfall);
    const postgres = postgresOf(command, terminal);
    if (postgres !== null) {
      const { withPostgresSource } = await import("../postgres/backup.ts");
      return await withPostgresSource(postgres, warningsTo(terminal), (source) => saveFrom(source, null));
    }
    await withCluster(connectionOf(command, terminal), warningsTo(terminal), async (cluster) => {
      const state = await readClusterState(cluster);
      const losesUsers = state === UNREADABLE_USERS && (await hasUsers(file));
      const shortfall = {
        problem: `${file} has users and roles, which this user cannot read`,
        remedy: "Run the backup as a user with the root role, or choose another file",
      };
      await saveFrom(await clusterSource(cluster.store, state), losesUsers ? shortfall : null);
    }).catch(throwAsUsageError);
  });
}

export function addRestore(program: Command, terminal: Terminal): void {
  const command = program
    .command("restore")
    .argument("<file>", "file written by quorate backup")
    .option("--merge", "restore into a cluster that has keys; saved keys without a lease overwrite existing ones")
    .option(
      "--revision <number>",
      "raise the revision to this number; 0 leaves it unchanged (default: derived from the clock)",
      wholeNumber(0, MAX_BUMPED_REVISION),
    )
    .option("--users", "restore users, roles and authentication (default, except with --merge)")
    .option("--no-users", "restore only keys and leases, even if that leaves them without authentication");
  setHelp(
    command,
    "Restore a backup into an empty cluster or PostgreSQL schema. The revision is raised first, so that new fencing tokens exceed all earlier ones, and authentication is enabled before any key is written. Into etcd, the command exits with 1 until you have raised the revision. To restore into an embedded store, create its directory with start({ dataDir, shared: true }), and pass --data-dir.",
    [
      "quorate restore /var/backups/quorate.jsonl",
      "quorate restore /var/backups/quorate.jsonl --endpoints postgres://app@127.0.0.1/shop",
    ],
  );
  addClientOptions(command).action(async (file: string, flags: RestoreFlags) => {
    const surroundings = createCommandContext(terminal, command);
    const backup = await verifyBackup(linesOf(file), file);
    const { FILES_STAY, noticingFiles } = await import("../backup/content-warnings.ts");
    const warn = warningsTo(terminal);
    const { withCoordinatorLogAside } = await import("../backup/coordinator-log.ts");
    let passes = 0;
    const read = (): AsyncIterable<SavedKey> => {
      const keys = withCoordinatorLogAside(readBackup(linesOf(file), file));
      return passes++ === 0 ? noticingFiles(keys, () => warn(FILES_STAY)) : keys;
    };
    const postgres = postgresOf(command, terminal);
    if (backup.incomplete) warn(incompleteWarning(file));
    if (postgres !== null) {
      const { restorePostgres } = await import("../postgres/restore.ts");
      const restored = await restorePostgres(postgres, backup, read, flags, warn);
      return report(surroundings, restored, `restored ${formatCount(restored.keys)}`);
    }
    const { restoreCluster } = await import("../backup/restore-cluster.ts");
    const connection = connectionOf(command, terminal);
    const { remainingStep, ...restored } = await withCluster(connection, warn, (cluster) =>
      restoreCluster(cluster, connection, backup, read(), flags),
    ).catch(throwAsUsageError);
    report(surroundings, restored, `restored ${formatCount(restored.keys)}`);
    if (remainingStep !== null) throw callError(remainingStep);
  });
}

function warningsTo(terminal: Terminal): Admin["warn"] {
  return (message) => terminal.err(`quorate: warning: ${message}\n`);
}

function throwAsUsageError(error: unknown): never {
  throw asUsageError(error);
}

function report(
  { print }: CommandContext,
  counts: { readonly users: number; readonly roles: number },
  line: string,
): void {
  const { users, roles } = counts;
  print({
    plain: () =>
      users + roles === 0 ? `${line}\n` : `${line}; ${formatCount(users, "user")}, ${formatCount(roles, "role")}\n`,
    table: () =>
      table(
        Object.keys(counts).map((name) => name.toUpperCase()),
        [Object.values(counts).map(String)],
      ),
    json: () => counts,
  });
}

/** Whether replacing `path` would lose a backup's users and roles. */
async function hasUsers(path: string): Promise<boolean> {
  try {
    return await containsUsers(linesOf(path));
  } catch {
    // The file is missing or is not a backup.
    return false;
  }
}

async function* linesOf(path: string): AsyncGenerator<string, void, undefined> {
  try {
    await (await import("../backup/other-formats.ts")).refuseOtherFormats(path);
    yield* readLines(createReadStream(path), path, { maxBytes: MAX_LINE_BYTES });
  } catch (error) {
    throw usageError(oneLine(error));
  }
}
