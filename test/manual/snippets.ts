/**
 * Executes snippets of a manual (see page.ts) on the working tree, each in an empty directory.
 *
 * A README snippet runs unchanged in a child process. Snippets on other pages get two globals: `q`, a new client of an
 * empty store, and `endpoints`, that store's URL. Those snippets run in the test process, unless they register process
 * event handlers, call `process.exit()` or import `node:test`.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after } from "node:test";
import { pathToFileURL } from "node:url";
import { format, promisify } from "node:util";
import { connect, start } from "../../src/index.ts";
import { freeUrl } from "../support/ports.ts";
import { type Code, root } from "./page.ts";
import { createProject } from "./project.ts";

export const SNIPPET_MS = 120_000;

export function isRunnable(page: string, { file, notRun }: Code): boolean {
  return file === null && (notRun === "" || page === "README.md");
}

/**
 * Starts a store that lasts until the file's tests end. Returns a function that runs one snippet at a time, and checks its output.
 */
export async function snippetRunner(): Promise<(page: string, snippet: Code) => Promise<void>> {
  const project = createProject();
  const endpoints = await freeUrl();
  const server = await start({ dataDir: join(project, "data"), listenClientUrls: [endpoints] });
  process.env["QUORATE_ENDPOINTS"] = endpoints;
  const globals = `globalThis.endpoints = "${endpoints}"; globalThis.q = await (await import("quorate")).connect(endpoints);`;
  after(async () => {
    process.chdir(root);
    await server.close();
    rmSync(project, { recursive: true });
  });

  return async (page, snippet) => {
    const { text } = snippet.source;
    const code = `${snippet.before}\n${text}\n${snippet.after}`;
    assert.doesNotMatch(
      code.replace(/(^|\s)\/\/.*/g, ""),
      /\bconnect\([\s[]*["'`]/,
      "a snippet must not connect to a fixed address: use `endpoints` or process.env.QUORATE_ENDPOINTS",
    );
    await server.kv.delete({ prefix: "" }, { includeReserved: true });
    process.chdir(mkdtempSync(join(project, "snippet-")));
    const file = join(process.cwd(), `main.${snippet.extension}`);

    let printed: string;
    if (page === "README.md") printed = await runInChild(file, text);
    else if (/\bprocess\.(on|once|exit)\(|"node:test"/.test(code)) printed = await runInChild(file, globals + code);
    else printed = await runHere(file, code, endpoints);
    if (snippet.output !== null) assert.equal(printed, snippet.output.text);
  };
}

async function runInChild(file: string, code: string): Promise<string> {
  writeFileSync(file, code);
  const env = { ...process.env, FORCE_COLOR: "0", NODE_TEST_CONTEXT: undefined };
  const options = { env, timeout: SNIPPET_MS, killSignal: "SIGKILL" } as const;
  return (await promisify(execFile)(process.execPath, [file], options)).stdout;
}

async function runHere(file: string, code: string, endpoints: string): Promise<string> {
  await using q = await connect(endpoints);
  let printed = "";
  const log = (...values: unknown[]): void => {
    printed += `${format(...values)}\n`;
  };
  // Each snippet keeps its own console, so that a listener it leaves behind cannot add to a later snippet's output.
  Object.assign(globalThis, { q, endpoints, snippetConsole: { ...console, log } });
  writeFileSync(file, `const console = snippetConsole; ${code}`);
  await import(pathToFileURL(file).href);
  return printed;
}
