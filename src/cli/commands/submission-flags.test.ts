import assert from "node:assert/strict";
import { test } from "node:test";
import { Command } from "commander";
import { addDebounceOptions, addUniqueOptions, debounceOf, uniqueOf } from "./work-arguments.ts";

function parse(flags: string): Command {
  const command = new Command("submit").exitOverride();
  addDebounceOptions(command, "task");
  addUniqueOptions(command);
  return command.parse(flags.split(" "), { from: "user" });
}

test("the flags for collecting and replacing become options, and need their neighbours", () => {
  const debounce = debounceOf(parse("--debounce 1s --debounce-key k --debounce-max-wait 5s --collect 9"));
  assert.deepEqual(debounce, { key: "k", windowMs: 1_000, maxWaitMs: 5_000, collect: { maxItems: 9 } });
  const unique = uniqueOf(parse("--unique-key k --unique-until finished --unique-replace"));
  assert.deepEqual(unique, { key: "k", until: "finished", onConflict: "replace" });
  assert.throws(() => debounceOf(parse("--collect 9")), /need --debounce and --debounce-key/);
  assert.throws(() => uniqueOf(parse("--unique-key k --unique-until started --unique-replace")), /until finished/);
});
