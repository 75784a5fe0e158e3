import { isUtf8 } from "node:buffer";
import { decodeText, readFileBytes } from "./text-reader.ts";

/** The size limit of a PEM file, which is several times the size of a system's CA bundle. */
const LIMIT = { maxBytes: 4 * 1024 * 1024, remedy: "check that it is a certificate or key file" };

/** Returns the text of a PEM file, or null if it has no PEM block (a DER file, for example). */
export function readPemFile(path: string): string | null {
  const bytes = readFileBytes(path, LIMIT);
  const marker = "-----BEGIN ";
  const isAscii = bytes.includes(marker);
  if (!isAscii && !bytes.includes(Buffer.from(marker, "utf16le"))) return null;
  // Exporters write the text between PEM blocks in any encoding. OpenSSL ignores that text, so it need not be valid
  // UTF-8.
  return isAscii && !isUtf8(bytes) ? bytes.toString("latin1") : decodeText(bytes, path);
}
