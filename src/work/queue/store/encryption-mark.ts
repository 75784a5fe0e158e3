/**
 * Applies the stored mark and rollout entry of a queue or topic (`../../encryption/rollout.ts`) to one handle.
 *
 * A write that the store refuses is still in a member's log. So a client reads the mark before its first write, and again
 * before each write once it has seen it.
 */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { type Codec, decodeWith } from "../../../client/kv/codec.ts";
import {
  checkPlaintextCodec,
  type Encryption,
  encryptionOf,
  keyIdOf,
  keyMissing,
} from "../../../client/kv/encryption.ts";
import { patiently } from "../../../client/session/preliminary-request.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import {
  decodingError,
  isCiphertext,
  isKeyMissing,
  plaintextRefused,
  RAW,
} from "../../encryption/message-encryption.ts";
import type { StoredSettings } from "./stored-settings.ts";

/** A header, a nonce and a tag. A rollout's entry outlasts encryption, so it must not hold back other text. */
const WHOLE_CIPHERTEXT = /^(?:[^:]+:){3}[0-9a-f]{8}:[^:]{56}/;

export class EncryptionMark<Out> {
  readonly encryption: Encryption | undefined;
  readonly #store: Store;
  readonly #description: string;
  readonly #codec: Codec<never, Out>;
  readonly #settings: StoredSettings;

  constructor(store: Store, settings: StoredSettings, description: string, codec: Codec<never, Out>) {
    checkPlaintextCodec(codec, description);
    this.encryption = encryptionOf(codec);
    this.#store = store;
    this.#description = description;
    this.#codec = codec;
    this.#settings = settings;
    if (this.encryption !== undefined) this.#settings.isRequiredByClient = !this.encryption.allowPlaintext;
  }

  /** Call it once for each client, before `beforeWrite`. */
  readonly load = (): Promise<void> => this.#settings.read({});

  /** Whether the mark refuses this payload. It does not apply to `decryptOnly`, which runs beside the stage that leaves it set. */
  readonly isPlaintext = (payload: ByteString): boolean => !this.encryption?.decryptOnly && !isCiphertext(payload);

  /** Returns a promise only if that takes a request. */
  beforeWrite(isPlaintext: boolean, ctx: OperationContext): Promise<void> | undefined {
    const settings = this.#settings;
    if (isPlaintext) {
      if (settings.isRequiredByClient) throw plaintextRefused(this.#description);
      return settings.isEncrypted
        ? patiently(this.#store, ctx, () => settings.verifyPlaintext(ctx.callOptions()))
        : undefined;
    }
    return this.encryption && settings.beforeMessage(this.encryption, ctx);
  }

  readonly onWriteError = (error: unknown): never => {
    if (isKeyMissing(error)) this.#settings.isEncrypted = true;
    throw error;
  };

  /** Stores a consumer's stage. */
  async update(ctx: OperationContext): Promise<void> {
    if (this.encryption) await ctx.race(this.#settings.updateMark(this.encryption));
  }

  readonly decode = (payload: ByteString): Out => {
    try {
      return decodeWith(this.#codec, payload);
    } catch (error) {
      throw decodingError(this.#codec, payload, error);
    }
  };

  /**
   * Rejects with `ENCRYPTION_KEY_MISSING` if a handler would get a ciphertext as its value. Without a mark or a rollout,
   * the payload is the application's own text.
   */
  readonly checkReadable = (payload: ByteString): Promise<void> | undefined => {
    if (this.encryption !== undefined || this.#codec === RAW || !isCiphertext(payload)) return undefined;
    const settings = this.#settings;
    const refuse = (): Promise<never> => Promise.reject(keyMissing(keyIdOf(payload) ?? ""));
    const isOurs = (): boolean => settings.isEncrypted || (settings.hasRollout && WHOLE_CIPHERTEXT.test(payload));
    return settings.read({}).then(() => (isOurs() ? refuse() : undefined), refuse);
  };
}
