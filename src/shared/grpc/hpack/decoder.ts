/**
 * Decodes HPACK header blocks (RFC 7541), and holds the dynamic table for one direction of one connection.
 *
 * Fields are returned in order, and a block uses a bounded amount of memory. Fields beyond the header list limit are
 * decoded, to keep the table in sync with the peer's, and then discarded. The decoder does not interpret fields.
 */
import { DynamicTable } from "./dynamic-table.ts";
import { Field } from "./field.ts";
import { huffmanDecode } from "./huffman.ts";
import { FIRST_DYNAMIC_INDEX, STATIC_TABLE } from "./static-table.ts";

/**
 * Thrown when a header block cannot be decoded. The dynamic tables are then permanently out of sync, so the connection
 * must be closed.
 */
export class HpackError extends Error {
  override readonly name = "HpackError";
}

/** The bit patterns in the first byte that identify a field representation (RFC 7541 §6). */
const INDEXED = 0x80;
const INCREMENTAL = 0x40;
const SIZE_UPDATE = 0x20;
/** The bit in the first byte of a string literal that marks it as Huffman-encoded. */
const HUFFMAN = 0x80;

/** Limits an integer to 28 bits after its prefix, so that it cannot overflow. */
const MAX_CONTINUATION_BYTES = 4;
/** Strings are built in batches of this size, to stay below the JavaScript engine's limit on arguments. */
const CHARACTERS_PER_CALL = 4096;

export class HpackDecoder {
  readonly #table: DynamicTable;
  readonly #capacity: number;
  readonly #maxListSize: number;
  #bytes: Uint8Array = new Uint8Array(0);
  #at = 0;
  #end = 0;

  /**
   * @param capacity the maximum size of the dynamic table in octets, as advertised to the peer
   * @param maxListSize the maximum header list size in octets, counted as in `Field.size`
   */
  constructor(capacity: number, maxListSize: number) {
    this.#table = new DynamicTable(capacity);
    this.#capacity = capacity;
    this.#maxListSize = maxListSize;
  }

  /** The version of the dynamic table. While it is unchanged, equal blocks decode to equal fields. */
  get version(): number {
    return this.#table.version;
  }

  /**
   * Decodes the block from `from` up to `to`. Returns null if the header list exceeds the size limit.
   * @throws HpackError if the block is invalid
   */
  decode(bytes: Uint8Array, from: number, to: number): Field[] | null {
    this.#bytes = bytes;
    this.#at = from;
    this.#end = to;
    const fields: Field[] = [];
    let size = 0;
    let mayResize = true;
    while (this.#at < to) {
      const first = bytes[this.#at] ?? 0;
      let field: Field;
      if (first >= INDEXED) {
        field = this.#lookUp(this.#readInteger(7));
      } else if (first >= INCREMENTAL) {
        field = this.#readLiteral(6);
        this.#table.add(field);
      } else if (first >= SIZE_UPDATE) {
        if (!mayResize) throw new HpackError("a dynamic table size update follows a header field");
        this.#resize();
        continue;
      } else {
        field = this.#readLiteral(4);
      }
      mayResize = false;
      size += field.size;
      if (size <= this.#maxListSize) fields.push(field);
    }
    this.#bytes = EMPTY;
    return size <= this.#maxListSize ? fields : null;
  }

  #lookUp(index: number): Field {
    const field = index < FIRST_DYNAMIC_INDEX ? STATIC_TABLE[index] : this.#table.get(index - FIRST_DYNAMIC_INDEX);
    if (field === undefined) throw new HpackError(`there is no field with index ${index}`);
    return field;
  }

  #resize(): void {
    const size = this.#readInteger(5);
    if (size > this.#capacity) {
      throw new HpackError(`dynamic table size ${size} exceeds the limit of ${this.#capacity} octets`);
    }
    this.#table.resize(size);
  }

  #readLiteral(prefixBits: number): Field {
    const index = this.#readInteger(prefixBits);
    const name = index === 0 ? this.#readString() : this.#lookUp(index).name;
    return new Field(name, this.#readString());
  }

  /** Reads an integer that starts in the low `prefixBits` bits of the next byte (RFC 7541 §5.1). */
  #readInteger(prefixBits: number): number {
    const maxPrefix = (1 << prefixBits) - 1;
    const prefix = this.#readByte() & maxPrefix;
    if (prefix < maxPrefix) return prefix;
    let value = maxPrefix;
    for (let n = 0; n < MAX_CONTINUATION_BYTES; n++) {
      const byte = this.#readByte();
      value += (byte & 0x7f) << (7 * n);
      if (byte < 0x80) return value;
    }
    throw new HpackError("a number of more than 28 bits");
  }

  #readByte(): number {
    if (this.#at >= this.#end) throw new HpackError("the block ends within a field");
    return this.#bytes[this.#at++] ?? 0;
  }

  #readString(): string {
    const isHuffman = ((this.#bytes[this.#at] ?? 0) & HUFFMAN) !== 0;
    const length = this.#readInteger(7);
    const start = this.#at;
    const end = start + length;
    if (end > this.#end) throw new HpackError(`a string of ${length} octets where ${this.#end - start} are left`);
    this.#at = end;
    if (!isHuffman) return decodeLatin1(this.#bytes, start, end);
    const characters = huffmanDecode(this.#bytes, start, end);
    if (characters === null) throw new HpackError("a string has invalid Huffman encoding");
    return decodeLatin1(characters, 0, characters.length);
  }
}

const EMPTY = new Uint8Array(0);

/** Decodes bytes as Latin-1, with one character per byte. */
function decodeLatin1(bytes: Uint8Array, from: number, to: number): string {
  let text = "";
  for (let at = from; at < to; at += CHARACTERS_PER_CALL) {
    const piece = bytes.subarray(at, Math.min(to, at + CHARACTERS_PER_CALL));
    text += String.fromCharCode.apply(null, piece as unknown as number[]);
  }
  return text;
}
