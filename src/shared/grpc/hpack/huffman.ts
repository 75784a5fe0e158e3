/**
 * Decodes HPACK's Huffman code (RFC 7541, appendix B).
 *
 * The code is canonical: shorter codes come first, and codes of equal length are consecutive in symbol order. The code
 * lengths are therefore enough to build the tree. The decoder walks the tree four bits at a time. The shortest code has
 * five bits, so a step completes at most one symbol.
 */

/** The code length in bits of each octet, followed by that of EOS, which must not appear in a string. */
// biome-ignore format: a table of sixteen columns
const LENGTHS: readonly number[] = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28,
  28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
  6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6,
  5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
  13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
  7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
  15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5,
  6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
  20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23,
  24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
  22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23,
  21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
  26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25,
  19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
  20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23,
  26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
  30,
];

const END_OF_STRING = 256;
const MAX_CODE_BITS = 30;
/** The length of the shortest code. A string of n octets decodes to at most n * 8 / 5 characters. */
const MIN_CODE_BITS = 5;
/** A string is padded with up to seven leading bits of the EOS code. */
const MAX_PADDING_BITS = 7;

/** Returns the right-aligned code of each symbol. Exported for tests that encode strings. */
export function huffmanCodes(): readonly { readonly bits: number; readonly length: number }[] {
  const codes = LENGTHS.map((length) => ({ bits: 0, length }));
  let next = 0;
  for (let length = MIN_CODE_BITS; length <= MAX_CODE_BITS; length++) {
    next <<= 1;
    for (const code of codes) if (code.length === length) code.bits = next++;
  }
  return codes;
}

/**
 * Sentinels in the transition tables: `FAIL` marks invalid input, and `NO_OCTET` marks a step that completes no symbol.
 */
const FAIL = 0xffff;
const NO_OCTET = 0xffff;

interface TransitionTable {
  /** The next node, or `FAIL`. Indexed by node * 16 + nibble. */
  readonly next: Uint16Array<ArrayBuffer>;
  /** The octet that the step completes, or `NO_OCTET`. Indexed like `next`. */
  readonly octet: Uint16Array<ArrayBuffer>;
  /** 1 for each node at which a string may end. */
  readonly mayEnd: Uint8Array<ArrayBuffer>;
}

const ROOT = 0;
// The table is built on first use, so that importing this module stays fast.
let transitions: TransitionTable | undefined;

function buildTransitions(): TransitionTable {
  // The children of each inner node. A child is the index of another inner node, or a symbol encoded as -1 - symbol.
  const children: [number, number][] = [[ROOT, ROOT]];
  huffmanCodes().forEach(({ bits, length }, symbol) => {
    let node = ROOT;
    for (let left = length - 1; left > 0; left--) {
      const bit = ((bits >>> left) & 1) as 0 | 1;
      const pair = children[node] as [number, number];
      if (pair[bit] === ROOT) {
        pair[bit] = children.length;
        children.push([ROOT, ROOT]);
      }
      node = pair[bit];
    }
    (children[node] as [number, number])[(bits & 1) as 0 | 1] = -1 - symbol;
  });
  const next = new Uint16Array(children.length * 16).fill(FAIL);
  const octet = new Uint16Array(children.length * 16).fill(NO_OCTET);
  const mayEnd = new Uint8Array(children.length);
  for (let from = 0; from < children.length; from++) {
    for (let nibble = 0; nibble < 16; nibble++) {
      let node = from;
      for (let left = 3; left >= 0 && node !== FAIL; left--) {
        const child = (children[node] as [number, number])[((nibble >>> left) & 1) as 0 | 1];
        if (child >= 0) node = child;
        else if (child === -1 - END_OF_STRING) node = FAIL;
        else {
          octet[from * 16 + nibble] = -1 - child;
          node = ROOT;
        }
      }
      next[from * 16 + nibble] = node;
    }
  }
  // Valid padding is a prefix of the EOS code, which is all ones.
  for (let node = ROOT, depth = 0; depth <= MAX_PADDING_BITS; depth++) {
    mayEnd[node] = 1;
    node = (children[node] as [number, number])[1];
  }
  return { next, octet, mayEnd };
}

/** The reusable output buffer. It grows to fit the longest string so far. */
let characters: Uint8Array<ArrayBuffer> = new Uint8Array(1024);

/**
 * Decodes the bytes from `from` up to `to`. The result is valid until the next call. Returns null if the input contains
 * EOS or has invalid padding.
 */
export function huffmanDecode(bytes: Uint8Array, from: number, to: number): Uint8Array | null {
  transitions ??= buildTransitions();
  const maxLength = Math.ceil(((to - from) * 8) / MIN_CODE_BITS);
  if (characters.length < maxLength) characters = new Uint8Array(2 * maxLength);
  let node = ROOT;
  let length = 0;
  for (let at = from; at < to; at++) {
    const byte = bytes[at] ?? 0;
    for (let shift = 4; shift >= 0; shift -= 4) {
      const step = node * 16 + ((byte >>> shift) & 15);
      const completed = transitions.octet[step] ?? NO_OCTET;
      if (completed !== NO_OCTET) characters[length++] = completed;
      node = transitions.next[step] ?? FAIL;
      if (node === FAIL) return null;
    }
  }
  return transitions.mayEnd[node] === 1 ? characters.subarray(0, length) : null;
}
