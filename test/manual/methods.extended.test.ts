/** Runs each command of examples/methods/README.md, and compares its output with the block that follows it. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { DEMOS, missingFor, runDemo } from "./methods-run.ts";
import { blocksIn, read } from "./page.ts";

const blocks = blocksIn(read("examples/methods/README.md"));
const shown = new Map(
  blocks.flatMap(({ language, text }, at) =>
    language === "sh" ? [[text.trim().replace("npm run example methods/", ""), blocks[at + 1].text] as const] : [],
  ),
);

async function run(name: string, variables?: Record<string, string>): Promise<string> {
  const { code, stdout, stderr } = await runDemo(name, variables);
  assert.equal(code, 0, `exit code ${code}\n${stdout}\n${stderr}`);
  return stdout;
}

test("the page has a command for each demonstration", () => {
  assert.deepEqual(new Set(shown.keys()), new Set(DEMOS));
});

// The demonstrations mostly wait for sessions to expire.
describe("the output is as shown", { concurrency: 2 }, () => {
  for (const [name, expected] of shown) {
    test(name, { skip: missingFor(name) }, async () => assert.equal(await run(name), expected));
  }

  test("without nginx", async () => {
    const notice = "nginx is not on the PATH, so this run only renders its configuration\n";
    assert.equal(
      await run("nginx", { PATH: import.meta.dirname }),
      notice + shown.get("nginx")?.replace(/^ +through nginx.*\n/gm, ""),
    );
  });
});

test("without Redis, its demonstration fails and names the remedy", async () => {
  const { code, stdout, stderr } = await runDemo("redis", { PATH: import.meta.dirname });
  assert.deepEqual({ code, stdout }, { code: 1, stdout: "" });
  assert.match(stderr, /^redis-server is not on the PATH: .*apt-get install redis-server/);
});
