/** Notices an .env file in UTF-16, as the `>` of Windows PowerShell 5 writes it. Node silently drops all of its settings. */
import { readFileSync, statSync } from "node:fs";
import { parseArgs } from "node:util";

/** What Node may leave of the file: an empty variable, named after the two bytes of the mark and the first letter. */
const REMNANT = /^\ufffd\ufffd.?$/;
const PATHS = { type: "string", multiple: true } as const;

/** A file that starts with a comment leaves no variable, and the flags of a parent process are unknown, so both are checked. */
export function utf16EnvFileProblem(env: object): string | null {
  const options = { "env-file": PATHS, "env-file-if-exists": PATHS };
  const { values } = parseArgs({ args: process.execArgv, options, strict: false });
  const path = [...(values["env-file"] ?? []), ...(values["env-file-if-exists"] ?? [])].map(String).find(isUtf16);
  if (path === undefined && !Object.keys(env).some((name) => REMNANT.test(name))) return null;
  return `${path ?? "an .env file"} is in UTF-16, so Node has ignored its settings: save it as UTF-8`;
}

function isUtf16(path: string): boolean {
  try {
    // Reading a pipe for the second time could block.
    return statSync(path).isFile() && /^(fffe|feff|00..|..00)$/.test(readFileSync(path).toString("hex", 0, 2));
  } catch {
    return false;
  }
}
