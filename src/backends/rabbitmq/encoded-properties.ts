/** Edits encoded AMQP 0-9-1 properties, without decoding the values that stay. */

export type OwnHeaders = Readonly<Record<string, string | number | boolean | undefined>>;

export interface Edit {
  /** Returns the name under which a header is kept, or null to remove it. */
  readonly rename: (name: string) => string | null;
  readonly added: OwnHeaders;
  readonly keepsUserId: boolean;
}

/** The properties in the order of their flags, from the highest bit, and their sizes if fixed. */
const PROPERTIES: readonly (number | "shortString" | "table")[] = [
  "shortString", // content-type
  "shortString", // content-encoding
  "table", // headers
  1, // delivery-mode
  1, // priority
  "shortString", // correlation-id
  "shortString", // reply-to
  "shortString", // expiration
  "shortString", // message-id
  8, // timestamp
  "shortString", // type
  "shortString", // user-id
  "shortString", // app-id
  "shortString", // cluster-id
];
const [HEADERS, DELIVERY_MODE, EXPIRATION, USER_ID] = [2, 3, 7, 11];
const PERSISTENT = Buffer.of(2);
/** The sizes of header values by type tag. The other types start with a 32-bit length. */
const VALUE_BYTES = new Map(
  Object.entries({ V: 0, tbB: 1, su: 2, Iif: 4, D: 5, lLdT: 8 }).flatMap(([tags, size]) =>
    tags.split("").map((tag) => [tag, size] as const),
  ),
);

/** Returns the properties of a persistent copy that does not expire. */
export function editProperties(encoded: Buffer, { rename, added, keepsUserId }: Edit): Buffer {
  const properties = split(encoded);
  const entries: Buffer[] = [];
  for (const { name, key, value } of headerEntries(properties[HEADERS])) {
    const kept = rename(name);
    if (kept !== null) entries.push(kept === name ? key : shortString(kept), value);
  }
  for (const [name, value] of Object.entries(added)) {
    if (value !== undefined) entries.push(shortString(name), encodeValue(value));
  }
  properties[HEADERS] = withLength(Buffer.concat(entries));
  properties[DELIVERY_MODE] = PERSISTENT;
  properties[EXPIRATION] = undefined;
  if (!keepsUserId) properties[USER_ID] = undefined;
  const flags = Buffer.alloc(2);
  flags.writeUInt16BE(properties.reduce((bits, value, index) => (value ? bits | (0x8000 >> index) : bits), 0));
  return Buffer.concat([flags, ...properties.filter((value) => value !== undefined)]);
}

/** Returns the headers that are 64-bit integers, without rounding them. */
export function longHeaders(encoded: Buffer): [string, bigint][] {
  return [...headerEntries(split(encoded)[HEADERS])]
    .filter(({ value }) => /[lL]/.test(value.toString("latin1", 0, 1)))
    .map(({ name, value }) => [name, value.readBigInt64BE(1)]);
}

function split(encoded: Buffer): (Buffer | undefined)[] {
  const flags = encoded.readUInt16BE(0);
  let offset = 2;
  return PROPERTIES.map((kind, index) => {
    if ((flags & (0x8000 >> index)) === 0) return undefined;
    const start = offset;
    if (kind === "shortString") offset += 1 + encoded.readUInt8(offset);
    else offset += kind === "table" ? 4 + encoded.readUInt32BE(offset) : kind;
    return encoded.subarray(start, offset);
  });
}

function* headerEntries(table: Buffer | undefined): Generator<{ name: string; key: Buffer; value: Buffer }> {
  for (let offset = 4; table !== undefined && offset < table.length;) {
    const tagAt = offset + 1 + table.readUInt8(offset);
    const size = VALUE_BYTES.get(table.toString("latin1", tagAt, tagAt + 1)) ?? 4 + table.readUInt32BE(tagAt + 1);
    const key = table.subarray(offset, tagAt);
    offset = tagAt + 1 + size;
    yield { name: key.toString("utf8", 1), key, value: table.subarray(tagAt, offset) };
  }
}

function encodeValue(value: string | number | boolean): Buffer {
  if (typeof value === "string") return Buffer.concat([Buffer.from("S"), withLength(Buffer.from(value))]);
  if (typeof value === "boolean") return Buffer.from(value ? "t\x01" : "t\x00");
  const long = Buffer.alloc(9, "l");
  long.writeBigInt64BE(BigInt(value), 1);
  return long;
}

function shortString(text: string): Buffer {
  return Buffer.concat([Buffer.of(Buffer.byteLength(text)), Buffer.from(text)]);
}

function withLength(bytes: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
}
