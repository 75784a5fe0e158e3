import assert from "node:assert/strict";
import { test } from "node:test";
import { ExitWith, exitCodeOfSignal } from "../failure.ts";
import { DeadManSwitch } from "./dead-man-switch.ts";
import { ProcessGroup } from "./process-group.ts";

const env = { PATH: process.env["PATH"] };
const TIMEOUT_MS = 60_000;

async function shell(script: string): Promise<ProcessGroup> {
  const group = new ProcessGroup(["sh", "-c", script], env);
  await group.started;
  return group;
}

test("reports the group leader's exit code, but hasExited stays false until the last process in the group exits", async () => {
  const group = await shell("(trap '' HUP; exec sleep 1000) & exit 3");
  assert.equal(await group.ended, 3);
  assert.equal(group.hasExited, false);
  assert.equal(await group.waitForExit(50), false);
  group.signal("SIGKILL");
  assert.equal(await group.waitForExit(TIMEOUT_MS), true);
  // Signalling a group that has exited does nothing.
  group.signal("SIGTERM");
});

test("the exit code of a killed leader is 128 + the signal number", async () => {
  const group = await shell("kill -KILL $$");
  assert.equal(await group.ended, 137);
  assert.equal(exitCodeOfSignal("SIGINT"), 130);
});

test("a missing command fails with 127, and one that cannot be executed with 126", async () => {
  await assert.rejects(new ProcessGroup(["no-such-command"], env).started, (error) => {
    assert.ok(error instanceof ExitWith);
    assert.deepEqual([error.code, error.message], [127, "quorate: no-such-command: command not found"]);
    return true;
  });
  const unstarted = new ProcessGroup(["/"], env);
  await assert.rejects(unstarted.started, { code: 126 });
  // This must not signal any process, in particular not the test's own group.
  unstarted.signal("SIGKILL");
});

test("the watchdog kills the group at its deadline, unless it is disposed first", async () => {
  const failed = (error: Error): never => {
    throw error;
  };
  const victim = await shell("trap '' TERM; while :; do sleep 0.05; done");
  using guard = new DeadManSwitch(victim.id, failed);
  guard.arm(TIMEOUT_MS * 10);
  guard.arm(100);
  assert.equal(await victim.ended, 137);
  assert.equal(await victim.waitForExit(TIMEOUT_MS), true);

  const survivor = await shell("sleep 0.6; exit 5");
  {
    using other = new DeadManSwitch(survivor.id, failed);
    other.arm(300);
  }
  assert.equal(await survivor.ended, 5);
});
