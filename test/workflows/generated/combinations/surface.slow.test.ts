import assert from "node:assert/strict";
import { test } from "node:test";
import { DIMENSIONS } from "./dimensions.ts";
import { OMITTED } from "./omitted.ts";
import { isOption, readSources, surfaceOf } from "./surface.ts";

const sources = readSources();
const surface = surfaceOf(sources);

test("each method of tasks is drawn in combinations, or omitted with a reason", () => {
  const listed = [...DIMENSIONS.filter((name) => name.includes(".")), ...OMITTED];
  const missing = [...surface].filter((name) => !isOption(name) && !listed.includes(name));
  assert.deepEqual(
    missing,
    [],
    `add ${missing.join(", ")} to a table of dimensions, as test/workflows/generated/README.md describes`,
  );
  assert.deepEqual(listed.sort(), [...surface].filter((name) => listed.includes(name)).sort());
});

test("a new option, nested option or method is noticed", () => {
  for (const [owner, member, ...expected] of [
    ["TaskOptions", "readonly added?: number;"],
    ["KeyLimits", "readonly added?: number;"],
    ["TaskCancelOptions", "readonly added?: number;"],
    ["QuorateOptions", "readonly added?: AddedOptions;", "AddedOptions.field"],
    ["TaskHandle", "async added(\n    options: AddedOptions,\n  ): Promise<void> {\n  }", "AddedOptions.field"],
    ["ChildHandle", "added(this: void): void;"],
  ]) {
    const changed = sources.replace(new RegExp(`^export \\w+ ${owner}\\b[^{]*\\{$`, "m"), `$&\n  ${member}`);
    const found = surfaceOf(`${changed}\ninterface AddedOptions {\n  readonly field: 1;\n}\n`);
    assert.deepEqual(
      [...found].filter((name) => !surface.has(name)),
      [`${owner}.added`, ...expected],
    );
  }
});
