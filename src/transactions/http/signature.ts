/**
 * Authenticates requests and responses with HMAC-SHA256 and a shared secret. The signed text is:
 *
 *     request   v1 ⏎ POST ⏎ audience ⏎ path ⏎ timestamp ⏎ idempotency key ⏎ SHA-256 of the body
 *     response  v1-answer ⏎ the request's signature ⏎ status ⏎ SHA-256 of the body
 *
 * The audience is the participant's name, so a request for one service is invalid at another that has the same secret.
 * The timestamp is valid for a limited window, within which the idempotency key identifies duplicates. Secrets have IDs
 * to allow rotation: a new secret can be distributed before it is used, and an old one is accepted until no client uses
 * it.
 */

import { invalidArgument, nested, type Rule, required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { digestOf, type HmacKey, hmacKey } from "./hmac.ts";

/** A shared signing secret and the ID that identifies it in requests. */
export interface HttpSecret {
  /** 1 to 60 letters, digits, `-`, `_` or `.`. */
  readonly id: string;
  /** At least 16 characters. 32 random bytes in hexadecimal are recommended. */
  readonly secret: string;
}

export const validSecrets: Rule = is.secret(
  is.objectOr(is.arrayOf(nested<HttpSecret>({ id: required(is.text), secret: required(is.text) })), is.text),
  "a string, or an array of { id, secret }",
);

/** A single secret, with the ID `default`, or a list for key rotation: the first signs, and all are accepted. */
export type HttpSecrets = string | readonly HttpSecret[];

/** The fields that a request's signature covers. */
export interface SignedRequest {
  readonly audience: string;
  /** The path relative to the participant's URL, such as `/in-doubt`. */
  readonly path: string;
  /** Unix time, in ms. */
  readonly timestamp: number;
  readonly idempotencyKey: string;
  readonly body: Uint8Array;
}

/** The fields that a response's signature covers. */
export interface SignedResponse {
  /** The request's signature. */
  readonly requestSignature: string;
  readonly status: number;
  readonly body: Uint8Array;
}

const MIN_SECRET_LENGTH = 16;

/** A signature, and the ID of the secret that it was made with. */
export interface Signature {
  readonly keyId: string;
  readonly hex: string;
}

export class Signatures {
  readonly #keys: ReadonlyMap<string, HmacKey>;
  readonly #signingKeyId: string;

  /**
   * @throws QuorateError `INVALID_ARGUMENT` if there is no secret, a secret is too short, or an ID is invalid or
   * duplicated
   */
  constructor(secrets: HttpSecrets) {
    const all = typeof secrets === "string" ? [{ id: "default", secret: secrets }] : secrets;
    const [first] = all;
    if (first === undefined) throw invalidArgument("the list of secrets is empty: provide at least one");
    const keys = new Map<string, HmacKey>();
    for (const { id, secret } of all) {
      if (!/^[\w.-]{1,60}$/.test(id) || keys.has(id)) {
        throw invalidArgument(
          `invalid secret ID ${JSON.stringify(id)}: use a unique ID of letters, digits, "-", "_" or "."`,
        );
      }
      if (secret.length < MIN_SECRET_LENGTH) {
        throw invalidArgument(`the secret ${id} is too short: use at least ${MIN_SECRET_LENGTH} characters`);
      }
      keys.set(id, hmacKey(secret));
    }
    this.#keys = keys;
    this.#signingKeyId = first.id;
  }

  async signRequest(request: SignedRequest): Promise<Signature> {
    return await this.#sign(this.#signingKeyId, await textOfRequest(request));
  }

  /** Signs a response with the secret that signed its request. */
  async signResponse(keyId: string, response: SignedResponse): Promise<Signature> {
    return await this.#sign(keyId, await textOfResponse(response));
  }

  async verifyRequest({ keyId, hex }: Signature, request: SignedRequest): Promise<boolean> {
    return await this.#verify(keyId, hex, await textOfRequest(request));
  }

  async verifyResponse({ keyId, hex }: Signature, response: SignedResponse): Promise<boolean> {
    return await this.#verify(keyId, hex, await textOfResponse(response));
  }

  async #sign(keyId: string, text: string): Promise<Signature> {
    const key = this.#keys.get(keyId);
    if (key === undefined) throw invalidArgument(`there is no secret with the id ${JSON.stringify(keyId)}`);
    return { keyId, hex: await key.sign(text) };
  }

  async #verify(keyId: string, hex: string, text: string): Promise<boolean> {
    const key = this.#keys.get(keyId);
    if (key === undefined || !/^[0-9a-f]{64}$/.test(hex)) return false;
    return await key.verify(text, hex);
  }
}

async function textOfRequest({ audience, path, timestamp, idempotencyKey, body }: SignedRequest): Promise<string> {
  return ["v1", "POST", audience, path, String(timestamp), idempotencyKey, await digestOf(body)].join("\n");
}

async function textOfResponse({ requestSignature, status, body }: SignedResponse): Promise<string> {
  return ["v1-answer", requestSignature, String(status), await digestOf(body)].join("\n");
}
