/** The snippets of the latest release's manual run on the working tree, and print the output that their pages show. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isRunnable, SNIPPET_MS, snippetRunner } from "../../manual/snippets.ts";
import { LATEST, missingHistory } from "../releases.ts";
import { assertRuns, listedAs, releasedCode } from "./programs.ts";

const skip = missingHistory(LATEST);
const run = await snippetRunner();

test(`the snippets of ${LATEST} run`, { skip }, async (t) => {
  const snippets = releasedCode().filter((code) => isRunnable(code.page, code));
  assert.ok(snippets.length > 60, `only ${snippets.length} snippets were found`);
  const unknown = listedAs("failToRun").filter(
    (name) => !name.startsWith("examples/") && !snippets.some((snippet) => snippet.name === name),
  );
  assert.deepEqual(unknown, [], "breaks.ts lists snippets that are not run");
  for (const snippet of snippets) {
    await t.test(snippet.name, { timeout: SNIPPET_MS }, () =>
      assertRuns(snippet.name, () => run(snippet.page, snippet)),
    );
  }
});
