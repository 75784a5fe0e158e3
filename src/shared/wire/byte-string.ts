/**
 * Byte strings are JavaScript strings with one character (U+0000 to U+00FF) per byte. `kv.ts` explains why they are
 * used.
 *
 * Conversions use Node's native `Buffer` methods where available, and portable code elsewhere, such as in a browser.
 * Both give the same results.
 */
import type { ByteString } from "./kv.ts";

/** The part of Node's Buffer used here. Its methods work on any Uint8Array. */
interface HostBuffer {
  allocUnsafeSlow(size: number): Uint8Array;
  readonly prototype: {
    readonly latin1Slice: (this: Uint8Array, start: number, end: number) => string;
    readonly latin1Write: (this: Uint8Array, string: string, offset: number, length: number) => number;
  };
}

/** Converts between bytes and byte strings. */
export interface ByteStringConversion {
  /** Converts the bytes from `start` up to `end`. Both offsets must be within `bytes`. */
  slice(bytes: Uint8Array, start: number, end: number): ByteString;
  /** Writes all of `string` at `offset`. `target` must be large enough. */
  write(target: Uint8Array, offset: number, string: ByteString): void;
  /** Allocates memory that may be uninitialized. */
  allocate(size: number): Uint8Array;
}

/** Maximum number of arguments in one `fromCharCode` call. More could exceed an engine's limit. */
const CHARACTERS_PER_CALL = 4096;

/** Works on every JavaScript engine. */
export const portableConversion: ByteStringConversion = {
  slice(bytes, start, end) {
    let string = "";
    for (let from = start; from < end; from += CHARACTERS_PER_CALL) {
      const piece = bytes.subarray(from, Math.min(end, from + CHARACTERS_PER_CALL));
      string += String.fromCharCode.apply(null, piece as unknown as number[]);
    }
    return string;
  },
  write(target, offset, string) {
    for (let i = 0; i < string.length; i++) target[offset + i] = string.charCodeAt(i);
  },
  allocate(size) {
    return new Uint8Array(size);
  },
};

/** For strings shorter than this, a loop is faster than the native call. Measured on Node 24. */
const MIN_NATIVE_WRITE_LENGTH = 12;

function hostConversion(host: HostBuffer): ByteStringConversion {
  const { latin1Slice, latin1Write } = host.prototype;
  return {
    slice(bytes, start, end) {
      return start === end ? "" : latin1Slice.call(bytes, start, end);
    },
    write(target, offset, string) {
      const length = string.length;
      if (length < MIN_NATIVE_WRITE_LENGTH) {
        for (let i = 0; i < length; i++) target[offset + i] = string.charCodeAt(i);
      } else {
        latin1Write.call(target, string, offset, length);
      }
    },
    allocate(size) {
      return host.allocUnsafeSlow(size);
    },
  };
}

const host = (globalThis as { Buffer?: HostBuffer }).Buffer;

/** The fastest conversion available in this runtime. */
export const conversion: ByteStringConversion =
  typeof host?.prototype?.latin1Slice === "function" && typeof host.prototype.latin1Write === "function"
    ? hostConversion(host)
    : portableConversion;

/**
 * Converts the bytes from `start` (default 0) up to `end` (default: the end of `bytes`) to a byte string.
 * @throws RangeError if the bounds do not lie within `bytes`
 */
export function byteString(bytes: Uint8Array, start = 0, end: number = bytes.length): ByteString {
  if (!(start >= 0 && start <= end && end <= bytes.length)) {
    throw new RangeError(`bounds ${start} to ${end} do not lie within ${bytes.length} bytes`);
  }
  return conversion.slice(bytes, start, end);
}

/**
 * Converts a byte string to a newly allocated byte array.
 * @throws RangeError if a character is above U+00FF. Use `byteStringOfText` to encode text.
 */
export function bytesOf(string: ByteString): Uint8Array {
  for (let i = 0; i < string.length; i++) {
    if (string.charCodeAt(i) > 0xff) {
      throw new RangeError(`character ${i} is U+${string.charCodeAt(i).toString(16)}, not a byte: this is text`);
    }
  }
  const bytes = new Uint8Array(string.length);
  conversion.write(bytes, 0, string);
  return bytes;
}

const NOT_ASCII = /[\u0080-\uffff]/;
/**
 * Strings longer than this are not scanned for non-ASCII characters. They go directly to the native UTF-8 codecs, whose
 * fixed cost matters little at that length.
 */
const MAX_SCANNED = 1024;

/** Returns true for short ASCII strings, which need no conversion because ASCII is its own UTF-8 encoding. */
export function isShortAscii(string: string): boolean {
  return string.length <= MAX_SCANNED && !NOT_ASCII.test(string);
}

const utf8Encoder = new TextEncoder();
const utf8Decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Encodes text as a UTF-8 byte string. */
export function byteStringOfText(text: string): ByteString {
  if (isShortAscii(text)) return text;
  const bytes = utf8Encoder.encode(text);
  return conversion.slice(bytes, 0, bytes.length);
}

/** Decodes a byte string as UTF-8, for display. Invalid sequences become U+FFFD, so the conversion is lossy. */
export function textOf(string: ByteString): string {
  if (isShortAscii(string)) return string;
  const bytes = new Uint8Array(string.length);
  conversion.write(bytes, 0, string);
  return utf8Decoder.decode(bytes);
}
