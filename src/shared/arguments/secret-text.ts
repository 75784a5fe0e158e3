/** Describes mistakes with keys and passwords without showing them. The results only word a message. */

/** PEM, PEM in base64, or DER in base64, which is PEM without its first line. A directory may precede it. */
const KEY_TEXT =
  /---\s?(?:BEGIN|END)|0tLS1CRUdJT|tLS0tQkVHSU|LS0tLUJFR0lO|(?:^|[\s/\\"'=:])M(?:I[G-I]|[C-H].[Cw])[A-Za-z\d+/]{50}/;

export const HIDDEN_KEY = "<key or certificate text, not shown>";

/** Whether a value that should be a path holds a key or certificate. */
export function hasKeyText(text: string): boolean {
  return KEY_TEXT.test(text);
}

/** Returns a path, or a message that quotes one, unless it holds a key or certificate. */
export function hideKeyText(text: string): string {
  return hasKeyText(text) ? HIDDEN_KEY : text;
}

/** Ends a message where a key or certificate starts. Its end cannot be found once it is quoted, wrapped or shortened. */
export function cutAtKeyText(message: string): string {
  const at = message.search(KEY_TEXT);
  // A line such as `--- END` is no key unless base64 follows.
  if (at === -1 || !/[A-Za-z\d+/]{40}/.test(message.slice(at))) return message;
  const start = message.slice(0, at).replace(/["']?(?:-+|LS)?$/, "");
  return `${start.trimEnd()} ${HIDDEN_KEY}: save it to a file, and give that file's path`.trimStart();
}

const INVISIBLE: Readonly<Record<string, string>> = {
  " ": "a space",
  "\t": "a tab",
  "\r": "a carriage return (CR)",
  "\n": "a line break",
  "\ufeff": "a byte order mark",
};

/** Names the whitespace that a file has probably left around a password, or returns null. */
export function passwordWhitespace(password: string): string | null {
  const [side, character] = /\s$/.test(password) ? ["ends", password.slice(-1)] : ["starts", password.slice(0, 1)];
  if (!/\s/.test(character)) return null;
  return `the password ${side} with ${INVISIBLE[character] ?? "whitespace"}, which counts as part of it`;
}

/** Returns what to append to the message of a rejected login. */
export function loginHint(password: string): string {
  const whitespace = passwordWhitespace(password);
  return whitespace === null ? "" : `; ${whitespace}: remove it if that is not intended`;
}

/** Removes keys, and the value of each `--flag=value`, from a parser's message. A mistyped flag may hold a password. */
export function hideValues(message: string, args: readonly string[]): string {
  let shown = message;
  // Longest first, because one argument may contain another.
  for (const word of args.toSorted((a, b) => b.length - a.length)) {
    const [, flag] = /^([-–—]{1,3}\w[\w.-]*=)./s.exec(word) ?? [];
    const hidden = flag === undefined ? hideKeyText(word) : `${flag}…`;
    if (hidden !== word) shown = shown.replaceAll(word, hidden);
  }
  return shown;
}
