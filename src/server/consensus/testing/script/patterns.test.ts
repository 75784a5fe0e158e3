import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Commands, compilePattern } from "./patterns.ts";

describe("compilePattern", () => {
  it("captures slot values and treats bracketed text as optional", () => {
    const match = compilePattern("crash {member}[ keeping {count} write(s)]");
    assert.deepEqual([match("crash 2")?.member(), match("crash 2")?.has("count")], [2n, false]);
    assert.equal(match("crash 2 keeping 1 write")?.number(), 1);
    assert.equal(match("crash 2 keeping 3 writes")?.number(), 3);
    assert.equal(match("crash 2 keeping"), null);
    assert.equal(match("crash x"), null);
  });

  it("parses member lists, durations, name lists and link endpoints", () => {
    assert.deepEqual(compilePattern("disconnect {member} from {members}")("disconnect 1 from 2, 3")?.members(), [
      2n,
      3n,
    ]);
    const wait = compilePattern("wait {duration}");
    assert.deepEqual(
      [wait("wait 2.5 s")?.duration(), wait("wait 40 ms")?.duration(), wait("wait 40")],
      [2500, 40, null],
    );
    assert.deepEqual(compilePattern("propose {names} on {member}")("propose x, y on 1")?.names(), ["x", "y"]);
    const hold = compilePattern("hold {from:endpoint} -> {to:endpoint}")("hold 1 -> *");
    assert.deepEqual([hold?.endpoint("from"), hold?.endpoint("to")], [1n, null]);
  });

  it("rejects an unknown slot type and a duplicate slot name", () => {
    assert.throws(() => compilePattern("crash {unknown}"), /unknown slot type unknown/);
    assert.throws(() => compilePattern("disconnect {member} from {member}"), /invalid pattern/);
  });
});

describe("Commands", () => {
  const executed: string[] = [];
  const commands = new Commands<null>([
    { pattern: "crash {member}", description: "", run: (_, slots) => executed.push(`crash ${slots.member()}`) },
    { pattern: "wait {duration}", description: "", run: () => executed.push("wait") },
  ]);

  it("runs the command whose pattern matches the line", () => {
    commands.execute(null, "crash 2");
    commands.execute(null, "wait 1 s");
    assert.deepEqual(executed, ["crash 2", "wait"]);
  });

  it("lists similar patterns for an unknown command", () => {
    assert.throws(() => commands.execute(null, "wait long"), /unknown command: wait long\n.*\n {4}wait \{duration\}$/);
  });
});
