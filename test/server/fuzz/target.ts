/** The interface between the fuzzer and a parser. See README.md. */
import { QuorateError } from "../../../src/errors.ts";

export interface Parser {
  readonly name: string;
  /** Valid inputs, made by the real encoders. */
  seeds(): readonly Uint8Array[];
  /**
   * Parses `input`, which it may overwrite. Returns null or false if the input is rejected. A returned promise must
   * settle without I/O or timers.
   */
  parse(input: Buffer): unknown;
  /** Recognizes the errors with which the parser rejects input. Any other error is a crash. */
  readonly declares?: (error: unknown) => boolean;
}

/** Parsers that are fuzzed together. The first byte of an input selects one. */
export interface Target {
  /** Globs of the files whose branches guide the fuzzer. */
  readonly sources: readonly string[];
  readonly maxInputBytes: number;
  readonly parsers: readonly Parser[];
}

export const TARGET_NAMES: readonly string[] = ["http2", "hpack", "wire", "peers", "log", "snapshot", "etcd"];

export async function loadTarget(name: string): Promise<Target> {
  const url = new URL(`targets/${name}.ts`, import.meta.url);
  return ((await import(url.href)) as { target: Target }).target;
}

/**
 * Returns whether the parser accepts the input, and throws on a crash. For speed, the result is synchronous if the
 * parser is.
 */
export function accepts(parser: Parser, input: Uint8Array): boolean | Promise<boolean> {
  const failed = (error: unknown): boolean => {
    if (parser.declares?.(error) === true) return false;
    throw error;
  };
  try {
    const result = parser.parse(Buffer.from(input));
    return result instanceof Promise ? result.then(isAccepted, failed) : isAccepted(result);
  } catch (error) {
    return failed(error);
  }
}

function isAccepted(result: unknown): boolean {
  return result !== null && result !== false;
}

export function hasCode(...codes: readonly string[]): (error: unknown) => boolean {
  return (error) => error instanceof QuorateError && codes.includes(error.code);
}

export function concat(...parts: readonly (Uint8Array | readonly number[])[]): Buffer {
  return Buffer.concat(parts.map((part) => Uint8Array.from(part)));
}

/** Splits a stream into up to three reads, of which the first two have `size` bytes. Size 0 leaves it whole. */
export function chunks(bytes: Uint8Array, size = 0): Uint8Array[] {
  if (size === 0 || size >= bytes.length) return [bytes];
  return [bytes.subarray(0, size), bytes.subarray(size, 2 * size), bytes.subarray(2 * size)];
}

/**
 * Flips one bit in the byte at offset `2 * (position - 1)`, if there is one. Call it after repairing the checksums, so
 * that checksum failures are tested too. Position 0 changes nothing.
 */
export function damage(bytes: Uint8Array, position = 0): void {
  const at = 2 * (position - 1);
  if (at >= 0 && at < bytes.length) bytes[at] = (bytes[at] ?? 0) ^ 1;
}
