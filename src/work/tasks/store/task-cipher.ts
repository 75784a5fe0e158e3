/**
 * Encrypts what a task type stores besides values: errors, reasons and log lines. Without `encrypted()` it only escapes
 * text that looks like a ciphertext.
 *
 * Clients that lack the keys copy these ciphertexts, as from a child to its parent or into the reason of a dependent task.
 */

import { hasCode } from "../../../client/context/operation-context.ts";
import { type Codec, text } from "../../../client/kv/codec.ts";
import { type Encryption, encryptionOf, forWriting, keyIdOf, keyMissing } from "../../../client/kv/encryption.ts";
import { QuorateError } from "../../../errors.ts";
import type { PlainStep, Step } from "../format/steps/step-format.ts";
import { decodeRefusal, type StoredText } from "../format/task/stored-text.ts";
import type { StoredError, TaskError } from "../format/task/task-error.ts";

/** A ciphertext that is a whole text, or the end of one that reports another task's failure. */
const IN_TEXT = /(?<=^|^(?:the task|its dependency) .* failed: )quorate\.enc:\d+:[\w.-]+:\S+$/s;

/**
 * A plain text that is or, once another task quotes it, would be read as a ciphertext. It is stored with another space at
 * its end, which `IN_TEXT` does not match in any release.
 */
const LOOKALIKE = /(?:^|failed: )quorate\.enc:\d+:[\w.-]+:\S+ *$/;

/** With `isEncrypted`, its message is the encrypted JSON of a `Failure`. */
type EncryptedError = TaskError & Pick<StoredError, "isEncrypted">;
type Failure = Pick<Step, "thrown" | "thrownCause"> & { readonly error: TaskError };

export function isKeyMissing(error: unknown): error is QuorateError {
  return hasCode(error, "ENCRYPTION_KEY_MISSING");
}

export function isCipherError(error: unknown): error is QuorateError {
  return hasCode(error, "ENCRYPTION_KEY_MISSING", "DECRYPTION_FAILED", "NOT_ENCRYPTED");
}

/** Whether a stored value cannot be read without another key or class. The handler must not be able to catch that. */
export function isUnreadable(error: unknown): error is QuorateError {
  return isCipherError(error) || hasCode(error, "CLASS_NOT_REGISTERED");
}

export class TaskCipher {
  readonly #type: string;
  readonly #own: Encryption | undefined;
  readonly #codecs: ReadonlyMap<string, Codec<unknown>>;

  constructor(type: string, codec: Codec<unknown> | undefined, codecs: ReadonlyMap<string, Codec<unknown>>) {
    this.#type = type;
    this.#own = encryptionOf(codec);
    this.#codecs = codecs;
  }

  /** That of this handle, or else of any other handle of the type on this client, even one that was made later. */
  get encryption(): Encryption | undefined {
    return this.#own ?? encryptionOf(this.#codecs.get(this.#type));
  }

  /** What encrypts this handle's writes. With `decryptOnly`, it writes as a handle without keys would. */
  get writer(): Encryption | undefined {
    return forWriting(this.#own) ?? forWriting(encryptionOf(this.#codecs.get(this.#type)));
  }

  /** @throws QuorateError `ENCRYPTION_KEY_MISSING`, `DECRYPTION_FAILED` */
  decrypt(ciphertext: string, name: string, encryption: Encryption | undefined = this.encryption): string {
    try {
      if (encryption === undefined) throw keyMissing(keyIdOf(ciphertext) ?? "");
      return text.decode(encryption.decrypt(ciphertext));
    } catch (error) {
      if (!isCipherError(error)) throw error;
      throw new QuorateError(error.code, error.status, `${name} cannot be read: ${error.message}`);
    }
  }

  /** Like `decrypt`, with the keys of all of the client's types, for what may have been copied from another. */
  decryptAny(ciphertext: string, name: string): string {
    const all = [this.#own, ...Array.from(this.#codecs.values(), encryptionOf)];
    const encryption = all.find((each) => each?.hasKey(ciphertext));
    return this.decrypt(ciphertext, name, encryption);
  }

  storeText(plain: string): StoredText {
    // Unlike `encrypt`, the encoder accepts half of a surrogate pair, which truncation can leave.
    return (this.writer?.encrypt(new TextEncoder().encode(plain)) ?? escapeText(plain)) as StoredText;
  }

  /** @throws QuorateError `ENCRYPTION_KEY_MISSING`, `DECRYPTION_FAILED` */
  readText(stored: string): string {
    return decodeText(stored, (ciphertext) => this.decryptAny(ciphertext, "the reason of a failure"));
  }

  /** Replaces what cannot be decrypted with a note. */
  showText(stored: string): string {
    // Another client may have written anything.
    if (typeof stored !== "string") return stored;
    return decodeText(stored, (ciphertext) => {
      try {
        return this.decryptAny(ciphertext, "a text");
      } catch (error) {
        return noteOn(ciphertext, error);
      }
    });
  }

  storeError(error: TaskError, thrown?: Step["thrown"]): StoredError {
    const message = this.writer?.encrypt(JSON.stringify({ error, thrown } satisfies Failure));
    return (message === undefined ? escapeError(error) : { name: "Error", message, isEncrypted: true }) as StoredError;
  }

  /** Like `showText`. */
  showError(stored: EncryptedError): TaskError {
    try {
      return this.#readError(stored).error;
    } catch (error) {
      const { message, cause } = stored;
      if (cause !== undefined) return { ...stored, message: this.showText(message), cause: this.showError(cause) };
      return { name: "Error", message: noteOn(message, error) };
    }
  }

  /** For a step that has thrown. A child's error stays as its type has stored it, so that no ciphertext hides another's key ID. */
  storeStep(step: PlainStep): Step {
    const error = step.error && this.storeError(step.error, step.thrown);
    return { ...step, error, thrown: error?.isEncrypted ? undefined : step.thrown };
  }

  /** @throws QuorateError `ENCRYPTION_KEY_MISSING`, `DECRYPTION_FAILED` */
  readStep(step: Step): PlainStep {
    return step.error === undefined ? step : { ...step, ...this.#readError(step.error) };
  }

  #readError(stored: EncryptedError): Failure {
    const { isEncrypted, code, message, cause } = stored;
    if (isEncrypted) return JSON.parse(this.decryptAny(message, "a stored error")) as Failure;
    if (code !== "TASK_FAILED") return { error: stored };
    const inner = cause && this.#readError(cause);
    return {
      error: { ...stored, message: this.showText(message), ...(inner && { cause: inner.error }) },
      ...(inner?.thrown && { thrownCause: inner.thrown }),
    };
  }
}

function escapeText(plain: string): string {
  return LOOKALIKE.test(plain) ? `${plain} ` : plain;
}

function decodeText(stored: string, decrypt: (ciphertext: string) => string): string {
  if (!LOOKALIKE.test(stored)) return decodeRefusal(stored);
  return stored.endsWith(" ") ? stored.slice(0, -1) : decodeRefusal(stored.replace(IN_TEXT, decrypt));
}

/** Escapes the messages in which `#readError` looks for a ciphertext. A handler can throw an error with any code. */
function escapeError(error: TaskError): TaskError {
  const { code, message, cause } = error;
  if (code !== "TASK_FAILED") return error;
  return { ...error, message: escapeText(message), ...(cause && { cause: escapeError(cause) }) };
}

function noteOn(ciphertext: string, error: unknown): string {
  return isKeyMissing(error)
    ? `[encrypted with the key "${keyIdOf(ciphertext)}"]`
    : "[encrypted, and altered or damaged]";
}
