import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { STATE_OF } from "./stage.ts";

test("the manual's diagram shows every state and stage of a task", () => {
  const svg = readFileSync(new URL("../../../../docs/images/task-states.svg", import.meta.url), "utf8");
  const names = Object.entries(STATE_OF).flat();
  assert.deepEqual(
    names.filter((name) => !svg.includes(`>${name}</text>`)),
    [],
  );
});
