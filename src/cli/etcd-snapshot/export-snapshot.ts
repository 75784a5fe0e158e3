/** Implements `snapshot export`: converts a snapshot of Quorate to one of etcd. */
import { createHash } from "node:crypto";
import { stat, writeFile } from "node:fs/promises";
import { etcdDataProblem } from "../../server/member/etcd-directory.ts";
import { clusterCommand } from "../../server/state-machine/command.ts";
import type { Keyspace } from "../../server/state-machine/keyspace.ts";
import { RECORD_OVERHEAD_BYTES } from "../../server/state-machine/record.ts";
import { formatByteSize } from "../../shared/wire/byte-size.ts";
import { incompleteWarning } from "../backup/incomplete.ts";
import type { Progress } from "../backup/progress.ts";
import { loadSnapshot, verifySnapshot } from "../backup/snapshot-reader.ts";
import { usageError } from "../failure.ts";
import { replaceFile } from "../replace-file.ts";
import { boltFile } from "./bolt-writer.ts";
import { exportKeyspace } from "./export-keyspace.ts";
import { exportPasswords, readPasswords } from "./export-passwords.ts";
import { keyspaceBudget, verifyEtcdSnapshot } from "./snapshot-file.ts";

const WRITE_BYTES = 1 << 20;
/** etcd's default `--quota-backend-bytes`, which limits the size of its file. */
const ETCD_QUOTA_BYTES = 2 * 2 ** 30;

export interface ExportOptions {
  /** The path that `--passwords` names. */
  readonly passwords?: string | undefined;
  readonly progress: Progress;
  readonly warn: (message: string) => void;
}

/** Returns the exported state. */
export async function exportSnapshot(path: string, output: string, options: ExportOptions): Promise<Keyspace> {
  const { progress, warn } = options;
  const passwords = options.passwords === undefined ? new Map<string, string>() : readPasswords(options.passwords);
  const file = await progress.during(`verifying ${path}`, verifySnapshot(path));
  await requireNewFile(output);
  if (file.incomplete === true) warn(incompleteWarning(path));
  const needed = file.imageBytes + file.keys * RECORD_OVERHEAD_BYTES;
  if (needed > keyspaceBudget())
    throw usageError(
      `${path} needs ${formatByteSize(needed)} of memory, but this process can use ${formatByteSize(keyspaceBudget())}: give it as much memory as a member`,
    );
  const keyspace = await progress.during(`reading ${path}`, loadSnapshot(file));
  const hashes = await progress.during("hashing passwords", exportPasswords(keyspace.auth, passwords, warn));

  clearCheckpoints(keyspace);
  const bolt = boltFile(exportKeyspace(keyspace, hashes));
  await replaceFile(output, {
    mode: 0o600,
    write: (handle) => writeFile(handle, withDigest(bolt.pieces(), progress.counter(`writing ${output}`, bolt.size))),
    verify: async (temporary) => verifyEtcdSnapshot(temporary, { name: output, progress, warn }),
  });
  if (bolt.size > ETCD_QUOTA_BYTES)
    warn(
      `${output} has ${formatByteSize(bolt.size)}: start etcd with a higher --quota-backend-bytes, or it refuses writes`,
    );
  return keyspace;
}

/**
 * Unless its own lease checkpoints are enabled, etcd never clears one: it reports the full TTL for each renewal, but
 * extends the lease only by the checkpointed time.
 */
function clearCheckpoints(keyspace: Keyspace): void {
  for (const { id, remainingTtl } of keyspace.leases.list()) {
    if (remainingTtl === 0) continue;
    const result = keyspace.apply(clusterCommand({ type: "leaseCheckpoint", checkpoints: [{ id, remainingTtl: 0 }] }));
    if (result.type === "error") throw result.error;
  }
}

/** An existing file may be etcd's database, or the only snapshot from before a migration. `mktemp` creates an empty one. */
async function requireNewFile(output: string): Promise<void> {
  const existing = await stat(output).catch(() => null);
  if (etcdDataProblem(output) !== null)
    throw usageError(`${output} holds etcd's data: export to a new file, and pass that to etcdutl snapshot restore`);
  if (existing?.isFile() === true && existing.size > 0)
    throw usageError(`${output} exists, and would be overwritten: name a new file as the second argument`);
}

/** Joins the pages into larger writes, and appends their SHA-256 digest. */
export function* withDigest(
  pieces: Iterable<Buffer>,
  count: (bytes: number) => void = () => undefined,
): Generator<Buffer, void, undefined> {
  const hash = createHash("sha256");
  let batch: Buffer[] = [];
  let bytes = 0;
  for (const piece of pieces) {
    hash.update(piece);
    batch.push(piece);
    bytes += piece.length;
    if (bytes < WRITE_BYTES) continue;
    yield Buffer.concat(batch);
    count(bytes);
    [batch, bytes] = [[], 0];
  }
  yield Buffer.concat([...batch, hash.digest()]);
}
