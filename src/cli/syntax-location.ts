/** Finds the file and line of a syntax error that an `import()` threw. */
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";

const PARSE_TIMEOUT_MS = 20_000;

/** Returns `path:line`, which may be in a file that `url` imports, or null if it is unknown. */
export async function syntaxLocation(error: Error, url: string): Promise<string | null> {
  const known = locationIn(error.stack ?? "");
  if (known !== null) return known;
  // For an ES module, Node reveals the location only when the error ends a process. The second import cannot be linked,
  // so the child parses the modules and never runs them.
  const source = `import ${JSON.stringify(url)}; import { absent } from "data:text/javascript,";`;
  const options = { timeout: PARSE_TIMEOUT_MS, env: { ...process.env, NODE_OPTIONS: "--no-warnings" } };
  const report = await new Promise<string>((done) => {
    execFile(process.execPath, ["--input-type=module", "-e", source], options, (_error, _out, stderr) => done(stderr));
  });
  return report.includes(error.message) ? locationIn(report) : null;
}

function locationIn(report: string): string | null {
  const [, file, line] = /^((?:file:|\/|[A-Za-z]:\\).*):(\d+)\r?\n/.exec(report) ?? [];
  return file === undefined ? null : `${file.startsWith("file:") ? fileURLToPath(file) : file}:${line}`;
}
