/** Parses values in the syntax of Go's `flag` package. Each function returns null for invalid text. */

export function goBoolean(text: string): boolean | null {
  if (/^(?:1|t|true)$/i.test(text)) return true;
  return /^(?:0|f|false)$/i.test(text) ? false : null;
}

/** Accepts a sign, the prefixes `0x`, `0o`, `0b` and `0` (octal), and underscores between digits. */
export function goInteger(text: string): number | null {
  const [, sign, digits] =
    /^([+-]?)(0x(?:_?[\da-f])+|0b(?:_?[01])+|0o?(?:_?[0-7])+|0|[1-9](?:_?\d)*)$/i.exec(text) ?? [];
  if (digits === undefined) return null;
  const value = Number(digits.replaceAll("_", "").replace(/^0(?=\d)/, "0o"));
  return sign === "-" ? 0 - value : value;
}
