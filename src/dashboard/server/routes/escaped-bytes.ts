/**
 * Encodes arbitrary bytes as text that is safe in JSON, URLs and form fields: UTF-8 with the escapes `\\`, `\r` and
 * `\xNN`.
 */
import { isUtf8 } from "node:buffer";
import { invalidArgument } from "../../../shared/arguments/check.ts";

/**
 * Whether the bytes can be edited as text without escaping. Browsers rewrite carriage returns in form fields, and do
 * not display other control characters.
 */
export function isPlainText(bytes: Uint8Array): boolean {
  return isUtf8(bytes) && !/(?![\n\t])\p{Cc}/u.test(Buffer.from(bytes).toString());
}

export function escapeBytes(bytes: Uint8Array, { multiline = false }: { multiline?: boolean } = {}): string {
  const encoding = isUtf8(bytes) ? "utf8" : "latin1";
  return Buffer.from(bytes)
    .toString(encoding)
    .replace(encoding === "utf8" ? /[\\\p{Cc}]/gu : /\\|[^ -~]/g, (character) => {
      if (character === "\\") return "\\\\";
      if (character === "\r") return "\\r";
      if (character === "\n" && multiline) return character;
      return Buffer.from(character, encoding).toString("hex").replace(/../g, "\\x$&");
    });
}

export function unescapeBytes(text: string): Buffer {
  const bytes = Buffer.from(text)
    .toString("latin1")
    .replace(/\\(x[\da-fA-F]{2}|.?)/gs, (sequence, code: string) => {
      if (code === "\\") return "\\";
      if (code === "r") return "\r";
      if (code.length === 3) return String.fromCharCode(Number.parseInt(code.slice(1), 16));
      throw invalidArgument(`invalid escape ${sequence}: write \\\\ for a backslash and \\xNN for a byte`);
    });
  return Buffer.from(bytes, "latin1");
}
