/** C0, DEL and C1 controls, line separators, and the bidirectional overrides and isolates that reorder displayed text. */
const CONTROLS = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;
const SHORT_ESCAPES: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/**
 * Makes text safe to print on a terminal. Control characters are written as JSON escapes (`\n`, `\u001b`), so the output
 * of `JSON.stringify` keeps its meaning. With `multiline`, LF, CRLF and tabs are kept.
 */
export function escapeControls(text: string, options: { readonly multiline?: boolean } = {}): string {
  return text.replace(CONTROLS, (char: string, index: number) => {
    const isLayout = char === "\n" || char === "\t" || (char === "\r" && text[index + 1] === "\n");
    if (isLayout && options.multiline === true) return char;
    return SHORT_ESCAPES[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}
