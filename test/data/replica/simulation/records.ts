/** Parses the stored format for the oracle. It shares no code with `src/integrations/merging`. */

export const REPLICA = "retail";
export const MAP = "prices";

/** A key of the map, or a counter. */
export type Item = `key ${string}` | `counter ${string}`;

export interface Tag {
  readonly writer: string;
  readonly number: number;
}

export interface ParsedMapRecord {
  readonly numbers: ReadonlyMap<string, number>;
  readonly values: ReadonlyMap<string, Tag>;
}

const VERSION_KEY = new RegExp(`^replica/${REPLICA}//(?:map/${MAP}//(\\w+)|counter/(\\w+)//\\w+)\0`);
/** Large enough to tell an addition that counts several times from the next one, with either sign. */
const BASE = 16n;

/** Returns null unless the key is that of a version. */
export function itemOf(storedKey: string): Item | null {
  const [, key, counter] = VERSION_KEY.exec(storedKey) ?? [];
  if (key !== undefined) return `key ${key}`;
  return counter === undefined ? null : `counter ${counter}`;
}

export function isCounter(item: Item): boolean {
  return item.startsWith("counter");
}

export function nameOf(item: Item): string {
  return item.slice(item.indexOf(" ") + 1);
}

export function parseMapRecord(stored: string): ParsedMapRecord {
  let offset = stored.indexOf("\n") + 1;
  const header: { writers: [string, number][]; values: [string, number, number][] } = JSON.parse(
    stored.slice(0, offset),
  );
  const values = new Map<string, Tag>();
  for (const [writer, number, length] of header.values) {
    values.set(stored.slice(offset, offset + length), { writer, number });
    offset += length;
  }
  return { numbers: new Map(header.writers), values };
}

export function parseTotal(stored: string): bigint {
  return BigInt(JSON.parse(stored).total);
}

/** Each addition to a counter has a digit of its own. */
export function amountOf(index: number, isNegative: boolean): bigint {
  return (isNegative ? -1n : 1n) * BASE ** BigInt(index);
}

/** Returns the signed digits of a sum of amounts, the lowest first. */
export function digitsOf(sum: bigint): number[] {
  const digits: number[] = [];
  for (let rest = sum; rest !== 0n;) {
    const digit = BigInt.asIntN(4, rest);
    digits.push(Number(digit));
    rest = (rest - digit) / BASE;
  }
  return digits;
}
