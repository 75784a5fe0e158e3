/**
 * Encodes and caches the header blocks of requests (gRPC over HTTP/2, "Requests"). A client repeats the same few calls,
 * so each block is encoded once. The blocks do not use the server's HPACK dynamic table.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { CONTENT_TYPE } from "../content-type.ts";
import { encodeBlock } from "../hpack/encoder.ts";
import { Field } from "../hpack/field.ts";
import { MAX_BLOCK_BYTES } from "../http2/sender.ts";

/** The custom metadata of a request. Names must be lower case. */
export type Metadata = Readonly<Record<string, string>>;

/** The cache is cleared at this size, which it reaches only if timeouts or metadata, such as a token, keep changing. */
const MAX_CACHED_BLOCKS = 256;

export class RequestBlocks {
  readonly #scheme: string;
  readonly #authority: string;
  readonly #cache = new Map<string, Uint8Array>();

  constructor(scheme: "http" | "https", authority: string) {
    this.#scheme = scheme;
    this.#authority = authority;
  }

  /**
   * Returns the encoded header block for a call.
   * @param timeoutMs the caller's timeout, which must be positive, or Infinity for none
   * @throws QuorateError INVALID_ARGUMENT for metadata that cannot be sent
   */
  blockOf(path: string, timeoutMs: number, metadata: Metadata): Uint8Array {
    const timeout = formatTimeout(timeoutMs);
    let key = `${path}\n${timeout}`;
    for (const name in metadata) key += `\n${name}:${metadata[name] ?? ""}`;
    const cached = this.#cache.get(key);
    if (cached !== undefined) return cached;
    const block = this.#encode(path, timeout, metadata);
    if (this.#cache.size >= MAX_CACHED_BLOCKS) this.#cache.clear();
    this.#cache.set(key, block);
    return block;
  }

  #encode(path: string, timeout: string, metadata: Metadata): Uint8Array {
    const entries = Object.entries(metadata);
    for (const [name, value] of entries) validateMetadata(name, value);
    const block = encodeBlock([
      [":method", "POST"],
      [":scheme", this.#scheme],
      [":path", path],
      [":authority", this.#authority],
      // gRPC uses this header to detect proxies that do not support trailers.
      ["te", "trailers"],
      ...(timeout === "" ? [] : ([["grpc-timeout", timeout]] as const)),
      CONTENT_TYPE,
      ["user-agent", "quorate"],
      ...entries,
    ]);
    if (block.length <= MAX_BLOCK_BYTES) return block;
    throw invalidArgument(`the metadata of a call has ${block.length} bytes, at most ${MAX_BLOCK_BYTES} can be sent`);
  }
}

/** The number of significant digits to which a timeout is rounded. */
const SIGNIFICANT_DIGITS = 2;
const MAX_TIMEOUT_VALUE = 99_999_999;

/**
 * Returns the `grpc-timeout` value, or an empty string for no timeout. The timeout is rounded upwards, keeping two
 * significant digits, so that header blocks repeat and hit the caches of both endpoints. The client enforces the exact
 * deadline itself.
 */
function formatTimeout(timeoutMs: number): string {
  if (timeoutMs === Number.POSITIVE_INFINITY) return "";
  const ms = Math.max(1, Math.ceil(timeoutMs));
  const step = 10 ** Math.max(0, String(ms).length - SIGNIFICANT_DIGITS);
  const rounded = Math.ceil(ms / step) * step;
  return rounded <= MAX_TIMEOUT_VALUE ? `${rounded}m` : `${Math.ceil(rounded / 1_000)}S`;
}

function validateMetadata(name: string, value: string): void {
  const { validationError } = new Field(name, value);
  if (validationError !== null) throw invalidArgument(`metadata that cannot be sent: ${validationError}`);
  // The error omits the value, which may be a secret.
  if (!/^[\x20-\x7e]*$/.test(value))
    throw invalidArgument(`metadata that cannot be sent: ${name} has a character that is not ASCII`);
}

function invalidArgument(message: string): QuorateError {
  return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message);
}
