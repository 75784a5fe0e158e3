/** The server and the URL hold key names with escapes. A field holds the name itself, unless the user asks for escapes. */

export const ESCAPES = String.raw`\xNN is a byte, \r a carriage return, and \\ a backslash`;

export function escapedName(typed: string): string {
  return typed.replaceAll("\\", "\\\\");
}

/** Returns undefined if the name has bytes that can be typed only as escapes. */
export function typedName(escaped: string): string | undefined {
  const typed = escaped.replaceAll("\\\\", "\\");
  return escapedName(typed) === escaped ? typed : undefined;
}
