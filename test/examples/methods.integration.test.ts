/** Runs each command of docs/methods.md, and compares its output with the block that follows it. */
import assert from "node:assert/strict";
import { globSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { describe, test } from "node:test";
import { missing, NGINX, output } from "../support/programs.ts";
import { blocksIn, read, root } from "./page.ts";

const blocks = blocksIn(read("docs/methods.md"));
const shown = new Map(
  blocks.flatMap(({ language, text }, at) =>
    language === "sh" ? [[text.trim().replace("npm run example methods/", ""), blocks[at + 1].text] as const] : [],
  ),
);

async function run(name: string, variables: Record<string, string> = {}): Promise<string> {
  const TMPDIR = mkdtempSync(join(tmpdir(), "methods-"));
  // A demonstration must ignore the settings for the user's own cluster.
  const env = { TMPDIR, FORCE_COLOR: "0", QUORATE_ENDPOINTS: "not a URL", ...variables };
  try {
    const printed = await output(
      process.execPath,
      [join(root, "scripts/setup.mjs"), "scripts/example.mjs", `methods/${name}`],
      {
        env,
        timeoutMs: 600_000,
      },
    );
    assert.deepEqual(readdirSync(TMPDIR), [], "the demonstration left files behind");
    return printed;
  } finally {
    rmSync(TMPDIR, { recursive: true, force: true });
  }
}

test("the page has a command for each demonstration", () => {
  const names = globSync("examples/methods/*.ts", { cwd: root }).map((file) => basename(file, ".ts"));
  assert.deepEqual(new Set(shown.keys()), new Set(names));
});

// The demonstrations mostly wait for sessions to expire.
describe("the output is as shown", { concurrency: 2 }, () => {
  for (const [name, expected] of shown) {
    test(name, { skip: name === "nginx" && missing(NGINX) }, async () => assert.equal(await run(name), expected));
  }

  test("without nginx", async () => {
    const notice = "nginx is not on the PATH, so this run only renders its configuration\n";
    assert.equal(
      await run("nginx", { PATH: import.meta.dirname }),
      notice + shown.get("nginx")?.replace(/^ +through nginx.*\n/gm, ""),
    );
  });
});
