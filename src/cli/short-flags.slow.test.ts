/** Other programs take a password as `-pSECRET`. No error shows the value of such a flag. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { createProgram, run } from "./program.ts";
import { parseCommandLine } from "./serve/command-line.ts";
import { collectSettings } from "./serve/sources.ts";
import { parseTxn } from "./txn-text.ts";

const terminalWith = (err) => ({ env: {}, stdin: Readable.from([]), isTTY: false, out: err, err });

async function refusal(...args: string[]) {
  const notes: string[] = [];
  const terminal = terminalWith((text) => notes.push(text));
  assert.equal(await run(args, terminal), 2, args.join(" "));
  return notes.join("");
}

test("no subcommand shows the value of an unknown short flag", async () => {
  const pathsOf = (command) => [
    [],
    ...command.commands.flatMap((it) => pathsOf(it).map((path) => [it.name(), ...path])),
  ];
  for (const path of pathsOf(await createProgram(terminalWith(() => undefined))))
    assert.doesNotMatch(await refusal(...path, "-phunter2"), /hunter2/, path.join(" "));
});

test("the value is hidden in any position and with any characters", async () => {
  for (const flag of ["-phunter2", "-phunter2==", "-p=hunter2", "-uroot:hunter2", "-p$&'\nhunter2"]) {
    const shown = `${flag.slice(0, 2)}…`;
    for (const args of [[flag], ["get", "a", flag], ["get", "a", "--limit", flag], ["get", "a", "b", "--", flag]]) {
      const message = await refusal(...args);
      assert.ok(message.includes(shown) && !message.includes("hunter2"), message);
    }
    const { flags } = parseCommandLine([flag]);
    assert.throws(() => collectSettings({ flags, env: {} }), { message: /^--[pu]…? is unknown/ });
  }
  assert.throws(() => parseTxn("\nget a -phunter2"), { message: /^(?!.*hunter2).*'-p…'/ });
});

test("a long flag with one dash, a negative number and a known short flag are still shown", async () => {
  assert.match(await refusal("get", "a", "-endpoints=hunter2"), /'-endpoints=…'/);
  assert.match(await refusal("get", "a", "--limit", "-50"), /'-50'/);
  assert.match(await refusal("get", "a", "-li", "--limit"), /option .--limit </);
  const { flags } = parseCommandLine(["-name=a", "-data-dri=b"]);
  assert.throws(() => collectSettings({ flags, env: {} }), /--data-dri "b" is unknown: did you mean data-dir/);
});
