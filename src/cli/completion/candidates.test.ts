import assert from "node:assert/strict";
import { test } from "node:test";
import { createProgram, run } from "../program.ts";
import { candidatesFor } from "./candidates.ts";

async function complete(line) {
  let out = "";
  const terminal = { env: {}, out: (text) => (out += text), err: assert.fail };
  assert.equal(await run(["completion", "bash", "--complete", "--", ...line.split(" ")], terminal), 0);
  return out.replace(/\t.*/g, "").trim().replaceAll("\n", " ");
}

for (const [line, expected] of [
  ["sch", "schedule"],
  ["help sch", "schedule"],
  ["--endpoints get schedule a", "add"],
  ["schedule add s --ov", "--overlap"],
  ["schedule add s --missed ", "skip once all"],
  ["schedule add s --missed=s", "--missed=skip"],
  ["schedule add s --task ", ""],
  ["get k -w j", "json"],
  ["serve --engine ", "raft paxos zab"],
  ["serve --report-to", ""],
  ["completion ", "bash zsh fish"],
  ["txn li", "list"],
  ["lock a -- ls --", ""],
  ["worker ", ""],
  ["nonsense ", ""],
]) {
  test(`"${line}" completes to "${expected}"`, async () => assert.equal(await complete(line), expected));
}

test("every subcommand and visible option is offered", async () => {
  const program = await createProgram({ env: {} });
  const offered = (words) => candidatesFor(program, words).map(({ word }) => word);
  const check = (command, path) => {
    for (const { long, hidden } of command.options) assert.equal(offered([...path, "-"]).includes(long), !hidden, long);
    for (const child of command.commands) {
      assert.ok(offered([...path, ""]).includes(child.name()), child.name());
      check(child, [...path, child.name()]);
    }
  };
  check(program, []);
});
