/** Reads DER elements one level at a time, without building an ASN.1 tree. */

export const INTEGER = 0x02;
export const SEQUENCE = 0x30;

export interface Element {
  readonly tag: number;
  readonly content: Buffer;
}

export class MalformedDer extends Error {}

/** @throws MalformedDer unless the element is a sequence */
export function children(sequence: Element | undefined): Iterable<Element> {
  if (sequence?.tag !== SEQUENCE) throw new MalformedDer();
  return elements(sequence.content);
}

/** @throws MalformedDer */
export function* elements(bytes: Buffer): Iterable<Element> {
  for (let at = 0; at < bytes.length;) {
    const first = bytes[at + 1] ?? 0;
    const lengthBytes = first > 0x80 ? first - 0x80 : 0;
    const start = at + 2 + lengthBytes;
    if (first === 0x80 || lengthBytes > 4 || start > bytes.length) throw new MalformedDer();
    const end = start + (lengthBytes === 0 ? first : bytes.readUIntBE(at + 2, lengthBytes));
    if (end > bytes.length) throw new MalformedDer();
    yield { tag: bytes.readUInt8(at), content: bytes.subarray(start, end) };
    at = end;
  }
}
