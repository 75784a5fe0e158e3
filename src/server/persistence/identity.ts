/**
 * The file `identity` records which member owns a data directory, as one human-readable line of JSON with a checksum.
 * It is written as the last step of creating the directory, so a directory whose creation was interrupted does not have
 * it.
 */
import type { Disk } from "../../environment.ts";
import { isSeal, type Seal, sealedCause, sealedMessage } from "../../shared/wire/seal.ts";
import { checksum } from "./checksum.ts";
import { isDenied, isMissing, isNotDirectory, wrongDirectory } from "./errors.ts";
import type { StorageIdentity } from "./storage.ts";
import { readWhole } from "./whole-file.ts";

export const identityName = "identity";
export const newIdentityName = "identity.new";
const formatVersion = 1;
/** The format of a sealed directory's identity. */
const sealedFormat = 2;
const maxIdentityBytes = 4096;

export function encodeIdentity(identity: StorageIdentity, seal: Seal | null = null): Buffer {
  const body = { ...bodyOf(identity), ...(seal !== null && { format: sealedFormat, seal }) };
  return Buffer.from(`${JSON.stringify({ ...body, checksum: checksumOf(body) })}\n`);
}

/** Decodes an identity file. Returns null if the content is damaged or has an unknown format. */
export function decodeIdentity(bytes: Uint8Array, seal: Seal | null = null): StorageIdentity | null {
  const { clusterId, memberId, engine } = parse(bytes);
  if (!isId(clusterId) || !isId(memberId) || typeof engine !== "string") return null;
  const identity = { clusterId: BigInt(`0x${clusterId}`), memberId: BigInt(`0x${memberId}`), engine };
  return encodeIdentity(identity, seal).equals(bytes) ? identity : null;
}

interface SealedIdentity {
  readonly identity: StorageIdentity;
  readonly seal: Seal;
}

function decodeSealed(bytes: Uint8Array): SealedIdentity | null {
  const { seal } = parse(bytes);
  if (!isSeal(seal)) return null;
  const identity = decodeIdentity(bytes, seal);
  return identity === null ? null : { identity, seal };
}

/**
 * Returns the format number of an intact file that this version cannot read, or null if the file is readable or
 * damaged. Every format has a `format` field and ends with a checksum of the other fields. The number applies to all
 * files in the directory.
 */
function unsupportedFormat(bytes: Uint8Array): number | null {
  const { checksum: sum, ...body } = parse(bytes);
  const { format } = body;
  return typeof format === "number" && format !== formatVersion && sum === checksumOf(body) ? format : null;
}

function parse(bytes: Uint8Array): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(Buffer.from(bytes).toString());
    return typeof value === "object" && value !== null ? (value as Readonly<Record<string, unknown>>) : {};
  } catch {
    return {};
  }
}

function isId(value: unknown): value is string {
  return typeof value === "string" && /^[0-9a-f]{16}$/.test(value);
}

function bodyOf(identity: StorageIdentity): Readonly<Record<string, unknown>> {
  return {
    format: formatVersion,
    clusterId: hex(identity.clusterId),
    memberId: hex(identity.memberId),
    engine: identity.engine,
  };
}

function checksumOf(body: Readonly<Record<string, unknown>>): string {
  return checksum(Buffer.from(JSON.stringify(body)), 0)
    .toString(16)
    .padStart(8, "0");
}

function hex(id: bigint): string {
  return id.toString(16).padStart(16, "0");
}

export function sameIdentity(one: StorageIdentity, other: StorageIdentity): boolean {
  return one.clusterId === other.clusterId && one.memberId === other.memberId && one.engine === other.engine;
}

export function describeIdentity(identity: StorageIdentity): string {
  const { clusterId, memberId, engine } = identity;
  return `member ${memberId.toString(16)} of cluster ${clusterId.toString(16)}, engine ${engine}`;
}

/**
 * Reads the identity file. Returns "missing" if it does not exist, and "damaged" if it fails verification.
 * @throws QuorateError with code `DATA_DIR` if the path is not a directory, read permission is denied, or the directory
 * is sealed or has another version's format
 */
export async function readIdentityFile(
  disk: Disk,
  directory: string,
): Promise<StorageIdentity | "missing" | "damaged"> {
  const bytes = await readBytes(disk, directory);
  if (bytes === "missing") return bytes;
  const format = unsupportedFormat(bytes);
  if (format === null) return decodeIdentity(bytes) ?? "damaged";
  const sealed = decodeSealed(bytes);
  if (sealed !== null) {
    const message = sealedMessage(directory, sealed.seal);
    throw wrongDirectory(message, sealedCause(message));
  }
  throw wrongDirectory(
    `${directory} has the format ${format}, and this version of quorate reads format ${formatVersion}: use the version that wrote it`,
  );
}

/** Returns null unless the directory is sealed. */
export async function readSealedIdentity(disk: Disk, directory: string): Promise<SealedIdentity | null> {
  const bytes = await readBytes(disk, directory);
  return bytes === "missing" ? null : decodeSealed(bytes);
}

async function readBytes(disk: Disk, directory: string): Promise<Buffer | "missing"> {
  try {
    return await readWhole(disk, `${directory}/${identityName}`, maxIdentityBytes);
  } catch (error) {
    if (isMissing(error)) return "missing";
    if (isNotDirectory(error))
      throw wrongDirectory(`cannot use ${directory} as data directory: it is a file, or one of its parents is`, error);
    if (isDenied(error))
      throw wrongDirectory(`cannot use ${directory} as data directory: this user has no read permission`, error);
    throw error;
  }
}

/** Writes the identity file atomically. */
export async function writeIdentityFile(
  disk: Pick<Disk, "open" | "rename" | "syncDirectory">,
  directory: string,
  identity: StorageIdentity,
  seal: Seal | null = null,
): Promise<void> {
  const bytes = encodeIdentity(identity, seal);
  if (bytes.length > maxIdentityBytes)
    throw wrongDirectory(
      `the seal of ${directory} has ${bytes.length} bytes, and the limit is ${maxIdentityBytes}: give a shorter target`,
    );
  const file = await disk.open(`${directory}/${newIdentityName}`, "write");
  try {
    await file.truncate(bytes.length);
    await file.writeAndSync([bytes], 0);
  } finally {
    await file.close();
  }
  await disk.rename(`${directory}/${newIdentityName}`, `${directory}/${identityName}`);
  await disk.syncDirectory(directory);
}
