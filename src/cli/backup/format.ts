/**
 * The file format of `quorate backup`: JSON lines that end with a checksum. docs/internals/backup.md describes each
 * line.
 */
import { createHash } from "node:crypto";
import type { Access } from "../../server/state-machine/auth/change.ts";
import type { ByteString, LeaseId } from "../../shared/wire/kv.ts";
import { usageError } from "../failure.ts";

const FORMAT = 2;

/**
 * A key in a backup. Format 1 stores only keys and values, which are read with version 1, create revision 0 and no
 * lease.
 */
export interface SavedKey {
  readonly key: ByteString;
  readonly value: ByteString;
  readonly version: number;
  readonly createRevision: number;
  /** Missing in files of earlier releases, and if it equals `createRevision`. */
  readonly modRevision?: number;
  readonly lease: LeaseId;
}

export function modRevisionOf({ createRevision, modRevision = createRevision }: SavedKey): number {
  return modRevision;
}

export interface SavedUser {
  readonly user: string;
  /** An empty string if the user has no password. Null if the source cluster does not export password hashes. */
  readonly passwordHash: string | null;
  readonly roles: readonly string[];
}

export interface SavedRole {
  readonly role: string;
  /** The role's permissions. `key` and `rangeEnd` are base64-encoded. */
  readonly permissions: readonly { readonly access: Access; readonly key: string; readonly rangeEnd: string }[];
}

/** The state of a cluster other than keys and leases. */
export interface ClusterState {
  /** The bootstrap ID in hexadecimal, or null if it is unknown. */
  readonly bootstrapId: string | null;
  readonly authEnabled: boolean;
  readonly users: readonly SavedUser[];
  readonly roles: readonly SavedRole[];
}

/** How a backup was taken. */
export interface Provenance {
  /** The wall-clock time of the backup, in ms since the Unix epoch. Missing in files written before 0.2.0. */
  readonly savedAt?: number;
  /** Set if some of the cluster's data could not be read. */
  readonly incomplete?: true;
}

/** Everything in a backup except its keys. */
export interface BackupMetadata extends ClusterState, Provenance {
  readonly revision: number;
  /** The remaining TTL of each lease, in seconds. A lease that expired during the backup is omitted. */
  readonly leases: ReadonlyMap<LeaseId, number>;
}

/** Formats a count with its noun: "1 key", "2 keys". */
export function formatCount(count: number, noun = "key"): string {
  return count === 1 ? `1 ${noun}` : `${count} ${noun}s`;
}

/** Encodes the lines of a backup in order, and computes their checksum. */
export class BackupWriter {
  readonly #hash = createHash("sha256");
  #keys = 0;

  get keys(): number {
    return this.#keys;
  }

  head(
    revision: number,
    { bootstrapId, authEnabled, roles, users }: ClusterState,
    provenance: Provenance = {},
  ): string {
    const header = { quorate: "backup", format: FORMAT, revision, bootstrapId, authEnabled, ...provenance };
    return [header, ...roles, ...users].map((content) => this.#line(content)).join("");
  }

  key({ key, value, version, createRevision, modRevision = createRevision, lease }: SavedKey): string {
    this.#keys++;
    const leased = lease === 0n ? {} : { lease: String(lease) };
    const modified = modRevision === createRevision ? {} : { modRevision };
    return this.#line({ key: btoa(key), value: btoa(value), version, createRevision, ...modified, ...leased });
  }

  lease(id: LeaseId, ttl: number): string {
    return this.#line({ lease: String(id), ttl });
  }

  end(): string {
    return `${JSON.stringify({ keys: this.#keys, sha256: this.#hash.copy().digest("hex") })}\n`;
  }

  #line(content: object): string {
    const line = `${JSON.stringify(content)}\n`;
    this.#hash.update(line);
    return line;
  }
}

/**
 * Reads a whole backup and verifies its checksum.
 * @throws QuorateError USAGE in the same cases as `readBackup`
 */
export async function verifyBackup(lines: AsyncIterable<string>, name: string): Promise<BackupMetadata> {
  const reader = readBackup(lines, name);
  for (;;) {
    const { done, value } = await reader.next();
    if (done) return value;
  }
}

/**
 * Yields the keys of a backup. The checksum comes last, so call `verifyBackup` before using them.
 * @param name the file name, for error messages
 * @throws QuorateError USAGE if the file is not a backup, or is damaged or truncated
 */
export async function* readBackup(
  lines: AsyncIterable<string>,
  name: string,
): AsyncGenerator<SavedKey, BackupMetadata, undefined> {
  const invalidFile = (problem: string): Error => usageError(`${name} ${problem}`);
  const hash = createHash("sha256");
  const tables: Tables = { leases: new Map(), users: [], roles: [] };
  let header: Header | null = null;
  let lineNumber = 0;
  let keys = 0;
  let sawChecksum = false;
  for await (const padded of lines) {
    lineNumber++;
    const line = padded.trim();
    if (line === "") continue;
    if (sawChecksum) throw invalidFile(`is damaged: unexpected data after the checksum, at line ${lineNumber}`);
    const content = parse(line);
    const key = keyOf(content);
    if (header === null) {
      header = headerOf(content, name);
    } else if (key !== null) {
      keys++;
      yield key;
    } else if (!addToTables(tables, content)) {
      sawChecksum = content["keys"] === keys && content["sha256"] === hash.copy().digest("hex");
      if (!sawChecksum)
        throw invalidFile(
          `is damaged: checksum mismatch at or before line ${lineNumber}; the checksum also covers formatting, so use the unedited file`,
        );
    }
    hash.update(`${line}\n`);
  }
  if (header === null) throw invalidFile("is empty");
  if (!sawChecksum) throw invalidFile("is truncated: its last line is missing");
  return { ...header, ...tables };
}

/** Whether a backup has users or roles. Reads only up to its first key, and verifies nothing. */
export async function containsUsers(lines: AsyncIterable<string>): Promise<boolean> {
  for await (const line of lines) {
    const content = parse(line.trim());
    if (line.trim() !== "" && content["quorate"] !== "backup") return "role" in content || "user" in content;
  }
  return false;
}

type Fields = Readonly<Record<string, unknown>>;
type Header = Pick<BackupMetadata, "revision" | "bootstrapId" | "authEnabled"> & Provenance;

interface Tables {
  readonly leases: Map<LeaseId, number>;
  readonly users: SavedUser[];
  readonly roles: SavedRole[];
}

function headerOf(
  { quorate, format, revision, bootstrapId, authEnabled, savedAt, incomplete }: Fields,
  name: string,
): Header {
  if (quorate !== "backup")
    throw usageError(
      `${name} is not a Quorate backup: its first line is not the header; use the unedited output of quorate backup`,
    );
  if (!isCount(format)) throw usageError(`${name} is damaged: its first line has no valid format`);
  if (format !== 1 && format !== FORMAT)
    throw usageError(`${name} has unsupported format version ${format}: upgrade Quorate`);
  if (!isCount(revision)) throw usageError(`${name} is damaged: its first line has no valid revision`);
  return {
    revision,
    bootstrapId: typeof bootstrapId === "string" ? bootstrapId : null,
    authEnabled: authEnabled === true,
    ...(isCount(savedAt) && { savedAt }),
    ...(incomplete === true && { incomplete }),
  };
}

function keyOf({ key, value, version = 1, createRevision = 0, modRevision, lease = "0" }: Fields): SavedKey | null {
  if (typeof key !== "string" || typeof value !== "string") return null;
  if (!isCount(version) || !isCount(createRevision) || !isLeaseId(lease)) return null;
  const decode = (text: string): ByteString => Buffer.from(text, "base64").toString("latin1");
  const modified = isCount(modRevision) && { modRevision };
  return { key: decode(key), value: decode(value), version, createRevision, ...modified, lease: BigInt(lease) };
}

/** Adds a lease, user or role line to `tables`. Returns false for any other line. */
function addToTables(tables: Tables, { lease, ttl, user, passwordHash, roles, role, permissions }: Fields): boolean {
  if (isLeaseId(lease) && isCount(ttl)) {
    tables.leases.set(BigInt(lease), ttl);
  } else if (typeof user === "string" && Array.isArray(roles)) {
    tables.users.push({
      user,
      passwordHash: typeof passwordHash === "string" ? passwordHash : null,
      roles: roles.map(String),
    });
  } else if (typeof role === "string" && Array.isArray(permissions) && permissions.every(isPermission)) {
    tables.roles.push({ role, permissions });
  } else {
    return false;
  }
  return true;
}

function isPermission(value: unknown): value is SavedRole["permissions"][number] {
  const { access, key, rangeEnd } = (value ?? {}) as Fields;
  return isCount(access) && typeof key === "string" && typeof rangeEnd === "string";
}

function isCount(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

function isLeaseId(value: unknown): value is string {
  return typeof value === "string" && /^-?\d{1,19}$/.test(value);
}

function parse(line: string): Fields {
  try {
    return (JSON.parse(line) ?? {}) as Fields;
  } catch {
    return {};
  }
}
