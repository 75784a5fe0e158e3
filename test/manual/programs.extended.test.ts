/**
 * Runs every program of examples/ on a three-member cluster. The expected output is on the page that shows the program in
 * full (see page.ts), or else in output/. `QUORATE_RECORD=1` updates the pages and those files.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { ClusterUnderTest } from "../support/cluster.ts";
import { linkedFrom, manual, programsOn, read, root, withBlock } from "./page.ts";

const PROGRAM_MS = 120_000;
const record = process.env["QUORATE_RECORD"] === "1";
// methods.extended.test.ts runs examples/methods, and the applications in the other excluded folders have their own tests.
const files = globSync("examples/**/*.ts", { cwd: root })
  .filter((file) => !file.endsWith(".d.ts") && !/^examples\/(methods|bank|billing|import|rooms|saas)\//.test(file))
  .sort();

/** Framework examples need other packages or servers, and the others are modules that an example loads. */
const isRunnable = (file: string): boolean =>
  !file.startsWith("examples/frameworks/") &&
  !["examples/order/handlers.ts", "examples/recipes/stores.ts"].includes(file);

async function run(file: string, endpoints: string): Promise<string> {
  const name = file.slice("examples/".length, -".ts".length);
  const program = spawn(process.execPath, [join(root, "scripts", "example.mjs"), name], {
    env: { ...process.env, QUORATE_ENDPOINTS: endpoints, NO_COLOR: "1" },
    stdio: ["ignore", "pipe", "pipe"],
    timeout: PROGRAM_MS,
    killSignal: "SIGKILL",
  });
  const [stdout, stderr, [code, signal]] = await Promise.all([
    text(program.stdout),
    text(program.stderr),
    once(program, "close"),
  ]);
  assert.deepEqual([code, signal], [0, null], `${file} failed:\n${stdout}${stderr}`);
  assert.equal(stderr, "", `${file} wrote to stderr`);
  return stdout;
}

function expectFile(path: string, content: string): void {
  if (record) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), content);
  }
  assert.equal(content, read(path));
}

describe("example programs", () => {
  let cluster: ClusterUnderTest;
  before(async () => {
    cluster = await ClusterUnderTest.start();
  });
  after(async () => {
    await cluster.stop();
  });

  for (const file of files) {
    test(file, async () => {
      const pages = manual.filter((page) => linkedFrom(page).includes(file));
      assert.notEqual(pages.length, 0, `no page links to ${file}`);
      const printed = isRunnable(file) ? await run(file, cluster.endpoints.join(",")) : null;
      let isOutputShown = false;
      for (const page of pages) {
        const shown = programsOn(page).find((program) => program.file === file);
        if (shown === undefined) continue;
        let expected = read(page);
        if (shown.output !== null && printed !== null) {
          expected = withBlock(expected, shown.output, printed);
          isOutputShown = true;
        }
        expectFile(page, withBlock(expected, shown.source, read(file)));
      }
      if (printed !== null && !isOutputShown) {
        expectFile(file.replace(/^examples\/(.*)\.ts$/, "test/manual/output/$1.txt"), printed);
      }
    });
  }
});
