/**
 * Encodes and decodes the `grpc-message` header, which carries the text of a status (gRPC over HTTP/2,
 * "Percent-Encoded").
 */

/** The encoded message is truncated at about this many bytes, because some clients accept only 8 KiB of headers. */
const MAX_MESSAGE_BYTES = 4_096;

/**
 * Leaves printable ASCII other than "%" unchanged, and encodes all other UTF-8 bytes as "%" and two hex digits. A
 * leading or trailing space is also encoded, because a field value must not have one (RFC 9113 §8.2.1).
 */
export function percentEncode(message: string): string {
  let text = "";
  const octets = new TextEncoder().encode(message);
  for (const [at, octet] of octets.entries()) {
    const isAtEnd = at === 0 || at === octets.length - 1 || text.length === MAX_MESSAGE_BYTES - 1;
    const isPlain = octet > SPACE && octet < DELETE && octet !== PERCENT;
    text +=
      isPlain || (octet === SPACE && !isAtEnd)
        ? String.fromCharCode(octet)
        : `%${octet.toString(16).toUpperCase().padStart(2, "0")}`;
    if (text.length >= MAX_MESSAGE_BYTES) break;
  }
  return text;
}

/** Decodes a status message leniently: an invalid escape sequence is left unchanged. */
export function percentDecode(field: string): string {
  const octets: number[] = [];
  for (let at = 0; at < field.length; at++) {
    const digits = field.charCodeAt(at) === PERCENT ? field.slice(at + 1, at + 3) : "";
    if (/^[0-9a-f]{2}$/i.test(digits)) {
      octets.push(Number.parseInt(digits, 16));
      at += 2;
    } else {
      octets.push(field.charCodeAt(at));
    }
  }
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(Uint8Array.from(octets));
}

const SPACE = 0x20;
const PERCENT = 0x25;
const DELETE = 0x7f;
