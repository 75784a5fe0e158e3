/** Chooses the password hashes of an exported snapshot. etcd can verify only bcrypt, and Quorate hashes with scrypt. */
import { hash } from "bcryptjs";
import { parseBcrypt } from "../../server/member/access/bcrypt.ts";
import type { AuthRegistry } from "../../server/state-machine/auth/auth.ts";
import { readTextFile } from "../../shared/node/text-reader.ts";
import { oneLine, usageError } from "../failure.ts";
import { quoted } from "./errors.ts";
import { LOCKED_PASSWORD } from "./schema.ts";

/** etcd's default `--bcrypt-cost`. */
const COST = 10;
/** bcrypt ignores the rest of a longer password. */
const MAX_PASSWORD_BYTES = 72;
const MAX_FILE_BYTES = 1 << 20;
const EXAMPLE = 'a JSON object such as {"root": "the password"}';

export type PasswordsByUser = ReadonlyMap<string, string>;

/** Reads the file of `--passwords`. No error contains a password. */
export function readPasswords(path: string): PasswordsByUser {
  let parsed: unknown;
  try {
    parsed = JSON.parse(readTextFile(path, { maxBytes: MAX_FILE_BYTES }));
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw usageError(`--passwords: ${oneLine(error)}`);
    // The rest of the message can quote the file.
    const [place = ""] = / \(line \d+ column \d+\)$/.exec(error.message) ?? [];
    throw usageError(
      `--passwords: ${path} is not valid JSON${place}: it must contain ${EXAMPLE}, with no comments or trailing commas`,
    );
  }
  if (typeof parsed !== "object" || parsed === null || Array.isArray(parsed))
    throw usageError(`--passwords: ${path} must contain ${EXAMPLE}`);
  const passwords = new Map<string, string>();
  for (const [user, password] of Object.entries(parsed)) {
    const isText = typeof password === "string" && !/\p{Surrogate}/u.test(password);
    if (!isText || password === "" || Buffer.byteLength(password) > MAX_PASSWORD_BYTES)
      throw usageError(
        `--passwords: the password of ${quoted(user)} must be a string in quotes, of 1 to ${MAX_PASSWORD_BYTES} bytes (etcd's limit)`,
      );
    passwords.set(user, password);
  }
  return passwords;
}

/**
 * Returns a hash for each user that has a password, and warns about each user who will be unable to log in.
 * @throws QuorateError USAGE if that would lock out the administrators
 */
export async function exportPasswords(
  auth: AuthRegistry,
  passwords: PasswordsByUser,
  warn: (message: string) => void,
): Promise<ReadonlyMap<string, string>> {
  const hashes = new Map<string, string>();
  for (const user of auth.users()) {
    const stored = auth.passwordOf(user) ?? "";
    if (stored !== "") hashes.set(user, parseBcrypt(stored) === null ? LOCKED_PASSWORD : stored);
  }
  const unknown = [...passwords.keys()].find((user) => !hashes.has(user));
  if (unknown !== undefined) {
    const problem = auth.passwordOf(unknown) === null ? "is not in the snapshot" : "was created with --no-password";
    throw usageError(`--passwords: user ${quoted(unknown)} ${problem}: correct or remove that entry`);
  }

  const canLogIn = (user: string): boolean => passwords.has(user) || hashes.get(user) !== LOCKED_PASSWORD;
  const lost = [...hashes.keys()].filter((user) => !canLogIn(user) && auth.passwordOf(user) !== LOCKED_PASSWORD);
  const isRoot = (user: string): boolean => auth.isRoot(user);
  if (auth.isEnabled && lost.some(isRoot) && ![...hashes.keys()].filter(isRoot).some(canLogIn))
    throw usageError(
      `authentication is enabled, but etcd cannot verify the scrypt passwords of ${lost.map(quoted).join(", ")}, so no administrator could log in by password: add --passwords FILE, with ${EXAMPLE}`,
    );
  for (const user of lost)
    warn(
      `etcd cannot verify the scrypt password of user ${quoted(user)}: give it in --passwords FILE, or run etcdctl user passwd after the restore`,
    );
  for (const [user, password] of passwords) hashes.set(user, await hash(password, COST));
  return hashes;
}
