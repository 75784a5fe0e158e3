/**
 * What the store knows of the secrets of a task type, queue or topic. A fingerprint is `<key ID>:<key check>`, which every
 * ciphertext also shows.
 *
 *     <format key>/secret/<fingerprint>    a client has listed this secret; holds a key where a value last needed it
 *     <prefix>secrets/<lease>/<hash>       the keys of a running client, on the lease of its session
 */

import type { Encryption } from "../../../client/kv/encryption.ts";
import { murmur53 } from "../../../client/placement/murmur3.ts";
import { textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { type Stage, stageOf } from "../rollout.ts";

/** An inner part of a key, which reserves no top-level prefix. */
const segment = (name: string): string => `${name}/`;

export const SECRET_ENTRY: string = segment("secret");
export const CLIENT_KEYS: string = segment("secrets");

export interface ClientKeys {
  /** `host:pid`, or the session if the client does not know its host. */
  readonly client: string;
  readonly stage: Stage;
  readonly fingerprints: readonly string[];
}

/** Equal for codecs with the same keys and stage. */
export function hashOf(encryption: Encryption): string {
  return murmur53(`${stageOf(encryption)} ${encryption.fingerprints.join()}`, 0).toString(36);
}

/** Returns null if the value is damaged. */
export function decodeClientKeys(value: ByteString): ClientKeys | null {
  try {
    const keys = JSON.parse(textOf(value)) as ClientKeys;
    return keys.fingerprints.every((each) => typeof each === "string") ? keys : null;
  } catch {
    return null;
  }
}
