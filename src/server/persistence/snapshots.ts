/**
 * Manages the snapshots of all of a member's groups. Snapshots are verified at startup, published by renaming once they
 * are complete and durable, and deleted when a newer one is published and their last reader has closed.
 */

import type { Disk, GroupId, Logger, Random } from "../../environment.ts";
import { QuorateError } from "../../errors.ts";
import type { SnapshotMeta } from "../consensus/engine.ts";
import { asError, corrupt, diskFull, isFull, storageFailed } from "./errors.ts";
import { SnapshotFile } from "./snapshot-reader.ts";
import { SnapshotFileWriter } from "./snapshot-writer.ts";
import type { SnapshotReader, SnapshotWriter, StorageIdentity } from "./storage.ts";

interface PublishedSnapshot {
  readonly path: string;
  readonly meta: SnapshotMeta;
  readonly fileBytes: number;
  readers: number;
  /** If true, the file is deleted when its last reader closes. */
  outdated: boolean;
}

export interface SnapshotsContext {
  readonly disk: Disk;
  readonly random: Random;
  readonly logger: Logger;
  readonly directory: string;
  readonly identity: StorageIdentity;
  /** Resolves when all earlier writes to the log are durable. */
  readonly barrier: () => Promise<void>;
  /** Called on a disk error after which the storage cannot be trusted. */
  readonly failed: (error: Error) => void;
  /** Called when a snapshot does not fit on the disk. */
  readonly full?: () => void;
}

export interface FoundSnapshots {
  /** The newest intact snapshot of each group. */
  readonly newest: ReadonlyMap<GroupId, SnapshotMeta>;
  readonly findings: ReadonlyMap<GroupId, readonly string[]>;
  /**
   * Paths of the snapshots that failed verification. Those older than their group's newest intact one are not verified.
   */
  readonly damaged: readonly string[];
}

/** Parses the file name of a published snapshot. Returns null for any other name. */
export function parseSnapshotName(name: string): { group: GroupId; index: number; epoch: number } | null {
  const parts = /^(\d+)-(\d+)-(\d+)\.snap$/.exec(name);
  return parts === null ? null : { group: Number(parts[1]), index: Number(parts[2]), epoch: Number(parts[3]) };
}

export class Snapshots {
  readonly #context: SnapshotsContext;
  readonly #published = new Map<GroupId, PublishedSnapshot>();
  /** Sizes by path of the files that are unfinished, or outdated but not yet deleted. */
  readonly #otherFiles = new Map<string, number>();
  /** Serializes publications. */
  #publishing: Promise<void> = Promise.resolve();

  constructor(context: SnapshotsContext) {
    this.#context = context;
  }

  get bytes(): number {
    let sum = 0;
    for (const { fileBytes } of this.#published.values()) sum += fileBytes;
    for (const fileBytes of this.#otherFiles.values()) sum += fileBytes;
    return sum;
  }

  newest(group: GroupId): SnapshotMeta | null {
    return this.#published.get(group)?.meta ?? null;
  }

  /**
   * Finds the newest intact snapshot of each group, and reports newer ones that fail verification. Does not modify the
   * disk; see `removeObsolete`.
   */
  async load(): Promise<FoundSnapshots> {
    const { disk, directory } = this.#context;
    const newest = new Map<GroupId, SnapshotMeta>();
    const findings = new Map<GroupId, string[]>();
    const damaged: string[] = [];
    const named: { name: string; group: GroupId; index: number }[] = [];
    for (const name of await disk.list(directory)) {
      const parts = parseSnapshotName(name);
      if (parts !== null) named.push({ name, ...parts });
      // Only names in the format that `begin` uses are unfinished snapshots. Other files belong to the user.
      else if (/^\d+-\d+-\d+\.[0-9a-f]{8}\.new$/.test(name)) this.#otherFiles.set(`${directory}/${name}`, 0);
    }
    named.sort((one, other) => other.index - one.index);
    for (const { name, group } of named) {
      const path = `${directory}/${name}`;
      if (newest.has(group)) {
        this.#otherFiles.set(path, 0);
        continue;
      }
      try {
        const published = await this.#check(path, group);
        newest.set(group, published.meta);
        this.#published.set(group, published);
      } catch (error) {
        if (!(error instanceof QuorateError)) throw error;
        const found = findings.get(group) ?? [];
        found.push(`skipped a snapshot: ${error.message}`);
        findings.set(group, found);
        damaged.push(path);
      }
    }
    return { newest, findings, damaged };
  }

  /** Removes the unfinished and outdated files that `load` found. */
  async removeObsolete(): Promise<void> {
    for (const path of this.#otherFiles.keys()) await this.#remove(path);
  }

  async begin(group: GroupId, meta: SnapshotMeta): Promise<SnapshotWriter> {
    const { disk, random, directory, identity } = this.#context;
    const nonce = random.uint32();
    const name = `${group}-${String(meta.index).padStart(16, "0")}-${meta.epoch}`;
    const path = `${directory}/${name}.${nonce.toString(16).padStart(8, "0")}.new`;
    const header = { clusterId: identity.clusterId, memberId: identity.memberId, group, nonce, meta };
    const toError = (error: unknown): Error => this.#handleWriteError(error, path);
    const file = await disk.open(path, "create").catch((error: unknown) => {
      throw toError(error);
    });
    this.#otherFiles.set(path, 0);
    const writer: SnapshotFileWriter = new SnapshotFileWriter(file, header, {
      publish: () => this.#queue(() => this.#publish(group, meta, path, `${directory}/${name}.snap`, writer.fileBytes)),
      discard: () => this.#remove(path),
      failed: toError,
    });
    await writer.begin();
    return writer;
  }

  async open(group: GroupId): Promise<SnapshotReader | null> {
    const published = this.#published.get(group);
    if (published === undefined) return null;
    published.readers++;
    const onClose = (): void => {
      published.readers--;
      if (published.readers === 0 && published.outdated) void this.#remove(published.path);
    };
    try {
      return await SnapshotFile.open(this.#context.disk, published.path, onClose);
    } catch (error) {
      onClose();
      throw error;
    }
  }

  async #check(path: string, group: GroupId): Promise<PublishedSnapshot> {
    const { disk, identity } = this.#context;
    const file = await SnapshotFile.open(disk, path, () => undefined);
    try {
      const { header, meta } = file;
      if (header.group !== group) throw corrupt(`snapshot ${path} belongs to group ${header.group}`);
      if (header.clusterId !== identity.clusterId || header.memberId !== identity.memberId) {
        throw corrupt(`snapshot ${path} belongs to another member`);
      }
      await file.verify();
      return { path, meta, fileBytes: file.fileBytes, readers: 0, outdated: false };
    } finally {
      await file.close();
    }
  }

  #queue(work: () => Promise<void>): Promise<void> {
    const done = this.#publishing.then(work);
    this.#publishing = done.catch(() => undefined);
    return done;
  }

  /**
   * Publishes a snapshot after all earlier log writes are durable, so that it never reaches the disk before the entries
   * and epoch that it depends on. The previous snapshot is deleted once it has no readers. If the previous snapshot's
   * index is at least as high, the new one is discarded instead.
   */
  async #publish(group: GroupId, meta: SnapshotMeta, from: string, to: string, fileBytes: number): Promise<void> {
    const { disk, directory, barrier } = this.#context;
    try {
      await barrier();
      const before = this.#published.get(group);
      if (before !== undefined && before.meta.index >= meta.index) {
        // A snapshot that covers this one was published in the meantime.
        await this.#remove(from);
        return;
      }
      await disk.rename(from, to);
      await disk.syncDirectory(directory);
      this.#otherFiles.delete(from);
      this.#published.set(group, { path: to, meta, fileBytes, readers: 0, outdated: false });
      if (before === undefined) return;
      before.outdated = true;
      if (before.readers === 0) await this.#remove(before.path);
      else this.#otherFiles.set(before.path, before.fileBytes);
    } catch (error) {
      if (isFull(error)) await this.#remove(from);
      throw this.#handleWriteError(error, from);
    }
  }

  async #remove(path: string): Promise<void> {
    this.#otherFiles.delete(path);
    try {
      await this.#context.disk.remove(path);
    } catch (error) {
      this.#context.logger.warn({ path, error: asError(error).message }, "cannot remove an obsolete snapshot");
    }
  }

  #handleWriteError(error: unknown, path: string): Error {
    if (error instanceof QuorateError) return error;
    if (isFull(error)) {
      this.#context.full?.();
      return diskFull(`not enough disk space for snapshot ${path}; free some space and try again`, error);
    }
    const failure = storageFailed(`cannot write snapshot ${path}: ${asError(error).message}`, error);
    this.#context.failed(failure);
    return failure;
  }
}
