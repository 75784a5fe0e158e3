/** Defines the keys and object names of a file set, as specified in docs/internals/files.md. */

import type { Random } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import type { FileInfo } from "./types.ts";

/** The stored metadata of a file. */
export interface FileRecord extends Omit<FileInfo, "path" | "revision"> {
  /**
   * The block digests in hex. Absent if there are more than `MAX_INLINE_DIGESTS` blocks; the digests are then in the
   * object `<object>.sums`.
   */
  readonly digests?: string;
}

export interface FileVersion extends FileRecord, FileInfo {}

export const MAX_INLINE_DIGESTS = 16;

/** The values of a state key. Contents go from uploading to live to unreferenced. Only a restore can reverse this. */
export const UPLOADING = "uploading";
export const LIVE = "live";

export function unreferencedAt(wallClock: number): ByteString {
  return String(Math.ceil(wallClock));
}

/** Returns the time at which the contents became unreferenced, or null for any other state. */
export function unreferencedSince(state: ByteString): number | null {
  return /^\d+$/.test(state) ? Number(state) : null;
}

const FOLDER = "[0-9a-f]{32}-[0-9a-f]+-[0-9a-f]+";
const FOLDER_NAME = new RegExp(`^${FOLDER}$`);
const OBJECT_NAME = new RegExp(`^(${FOLDER}/[0-9a-f]{32})(?:\\.sums)?(?:\\.[\\w-]+\\.tmp)?$`);

export function randomId(random: Random): string {
  return ((random.uint64() << 64n) | random.uint64()).toString(16).padStart(32, "0");
}

/**
 * Returns this cluster's folder in the storages. A restore changes the ID key's create revision or the cluster ID, so a
 * restored cluster writes to its own folder.
 */
export function folderOf(id: KeyValue, clusterId: bigint): string {
  const folder = `${id.value}-${BigInt.asUintN(64, clusterId).toString(16)}-${id.createRevision.toString(16)}`;
  if (!isFolder(folder)) throw malformed(id.key);
  return folder;
}

export function isFolder(name: string): boolean {
  return FOLDER_NAME.test(name);
}

export function sumsOf(object: string): string {
  return `${object}.sums`;
}

/**
 * Returns the name of the contents that a stored object belongs to, or null if the file set did not generate `name`.
 */
export function objectOf(name: string): string | null {
  return OBJECT_NAME.exec(name)?.[1] ?? null;
}

export function encodeRecord({ object, size, checksum, modifiedAt, digests }: FileRecord): ByteString {
  return JSON.stringify({ object, size, checksum, modifiedAt, digests });
}

export function infoOf({ path, size, checksum, revision, modifiedAt, object }: FileVersion): FileInfo {
  return { path, size, checksum, revision, modifiedAt, object };
}

export class Layout {
  /** Describes the file set in error messages, such as `file set "reports"`. */
  readonly description: string;
  readonly id: ByteString;
  readonly files: ByteString;
  readonly states: ByteString;
  readonly folders: ByteString;

  constructor(name: string) {
    const prefix = namePrefix("files", name);
    this.description = describeNamed("file set", name);
    this.id = `${prefix}id`;
    this.files = `${prefix}f/`;
    this.states = `${prefix}o/`;
    this.folders = `${prefix}d/`;
  }

  file(path: string): ByteString {
    return this.files + byteStringOfText(path);
  }

  state(object: string): ByteString {
    return this.states + object.slice(object.indexOf("/") + 1);
  }

  describe(path: string): string {
    return `${JSON.stringify(path)} in ${this.description}`;
  }

  /**
   * Decodes a file's stored metadata.
   * @throws QuorateError `MALFORMED` if the value is not valid metadata, so that an invalid object name never reaches a
   * storage
   */
  decode(path: string, value: string, revision: number): FileVersion {
    const record = parseRecord(value);
    if (record === null) throw malformed(this.file(path));
    return { ...record, path, revision };
  }
}

function parseRecord(value: string): FileRecord | null {
  try {
    const record = JSON.parse(value) as FileRecord;
    const { object, size, checksum, digests = "" } = record;
    const hasStrings = [object, checksum, digests].every((field) => typeof field === "string");
    return hasStrings && objectOf(object) === object && Number.isSafeInteger(size) && size >= 0 ? record : null;
  } catch {
    return null;
  }
}

function malformed(key: ByteString): QuorateError {
  const message = `the key ${JSON.stringify(textOf(key))} does not hold file metadata: delete it, and keep other keys outside "files/"`;
  return new QuorateError("MALFORMED", GrpcStatus.dataLoss, message);
}
