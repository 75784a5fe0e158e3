/** The encrypting codec. */

import { byteStringOf, type Codec, type Encoded, json, parseJson, partsOf, withParts } from "../../client/kv/codec.ts";
import { callEncode } from "../../client/kv/codec-calls.ts";
import {
  CIPHERTEXT_PREFIX,
  ENCRYPTION,
  type Encryption,
  encryptionOf,
  keyIdOf,
  notEncrypted,
  plaintextCodecMissing,
} from "../../client/kv/encryption.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import { cipherOf } from "./cipher.ts";
import { type EncryptionKey, parseKeys } from "./keys.ts";

/** Options of `encrypted()`. */
export interface EncryptedOptions<In = unknown, Out = In> {
  /** The first key encrypts, and all decrypt. */
  readonly keys: readonly EncryptionKey[];
  /** Encodes values before they are encrypted, such as `structured()` or `json(schema)`. Default: JSON, with which tasks keep their types. */
  readonly codec?: Codec<In, Out> | undefined;
  /** Accepts values that are not encrypted, during a migration. This codec still encrypts what it writes. Default: false. */
  readonly allowPlaintext?: boolean | undefined;
  /**
   * Writes plain values, and reads both kinds: the first stage of turning encryption on, and the last of turning it off.
   * Implies `allowPlaintext`. Except for a task type, it needs `codec` or `plaintextCodec`. Default: false.
   */
  readonly decryptOnly?: boolean | undefined;
  /** The codec of the values that are not encrypted, such as `text`. Task types ignore it. Default: `codec`. */
  readonly plaintextCodec?: Codec<In, Out> | undefined;
}

/**
 * Returns a codec that encrypts values with XChaCha20-Poly1305. As the codec of a task type, it also encrypts errors and logs.
 *
 * A handle with the codec takes any value that starts like `quorate.enc:1:ID:` for a ciphertext, even if a handle
 * without the codec wrote it. With `decryptOnly`, it therefore encrypts such a value. JSON never starts that way.
 * @throws QuorateError `INVALID_ARGUMENT`; when decoding, `ENCRYPTION_KEY_MISSING`, `DECRYPTION_FAILED` or `NOT_ENCRYPTED`
 */
export function encrypted<Out, In = Out>(options: EncryptedOptions<In, Out>): Codec<In, Out> {
  const cipher = cipherOf(parseKeys(options?.keys));
  const { codec = json<Out, In>(), decryptOnly = false, allowPlaintext = decryptOnly } = checked(options);
  const { format, schema } = partsOf(codec) ?? { format: options.codec, schema: undefined };
  const plain = options.plaintextCodec ?? options.codec;
  const lacksPlaintextCodec = allowPlaintext && plain === undefined;
  const encryption: Encryption = { ...cipher, format, allowPlaintext, decryptOnly, lacksPlaintextCodec };
  const outer = around(codec, encryption, plain ?? unnamedCodec());
  return schema === undefined ? outer : withParts(outer, { format: around(format ?? codec, encryption), schema });
}

function around<In, Out>(inner: Codec<In, Out>, encryption: Encryption, plain = inner): Codec<In, Out> {
  const encode = (value: In): Encoded => {
    if (encryption.decryptOnly) {
      const encoded = callEncode(plain, value);
      // Readers would decrypt a plain value that starts like a ciphertext, so that one is encrypted.
      if (keyIdOf(byteStringOf(encoded, "a value")) === undefined) return encoded;
    }
    return encryption.encrypt(callEncode(inner, value));
  };
  return {
    encode: Object.defineProperty(encode, ENCRYPTION, { value: encryption }),
    decode(bytes) {
      const stored = byteString(bytes);
      if (encryption.allowPlaintext && keyIdOf(stored) === undefined) return plain.decode(bytes);
      if (!stored.startsWith(CIPHERTEXT_PREFIX)) throw notEncrypted("the value");
      return inner.decode(encryption.decrypt(stored));
    },
  };
}

/** Handles plain values whose codec the options do not name; see `checkPlaintextCodec`. */
function unnamedCodec<In, Out>(): Codec<In, Out> {
  return {
    encode() {
      throw plaintextCodecMissing("encrypted");
    },
    decode: (bytes) => parseJson(bytes) as Out,
  };
}

/** Unlike `checkOptions`, quotes no value, since it may be a secret. */
function checked<In, Out>(options: EncryptedOptions<In, Out>): EncryptedOptions<In, Out> {
  const { keys: _, codec, plaintextCodec, decryptOnly = false, allowPlaintext = decryptOnly, ...others } = options;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined) {
    const known = "keys, codec, allowPlaintext, decryptOnly or plaintextCodec";
    throw invalidArgument(`encrypted: unknown option ${JSON.stringify(unknown)}: use ${known}`);
  }
  if (typeof decryptOnly !== "boolean") throw invalidArgument("encrypted: decryptOnly must be true or false");
  if (typeof allowPlaintext !== "boolean") throw invalidArgument("encrypted: allowPlaintext must be true or false");
  if (decryptOnly && !allowPlaintext) {
    throw invalidArgument(
      "encrypted: decryptOnly writes plain values, which allowPlaintext: false refuses: remove one",
    );
  }
  for (const [name, given] of Object.entries({ codec, plaintextCodec })) {
    if (given !== undefined && (typeof given?.encode !== "function" || typeof given.decode !== "function")) {
      throw invalidArgument(`encrypted: ${name} must have encode() and decode(), like structured() or json(schema)`);
    }
    if (encryptionOf(given) !== undefined) {
      throw invalidArgument(`encrypted: ${name} already encrypts: list all keys in one call`);
    }
  }
  return options;
}
