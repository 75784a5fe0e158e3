import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { describeFailures, play, rewrite } from "./play.ts";
import { parseScenario, type Scenario } from "./scenario-file.ts";

const script = (...steps: string[]): Scenario =>
  parseScenario(["# Title", "# scenario 1", "# source none", "# Description.", "", ...steps, ""].join("\n"));
const run = (...steps: string[]): string | null => describeFailures(script(...steps), play(script(...steps)));
/** Plays the steps and returns them with their output, without the five lines that `script` puts before them. */
const record = (...steps: string[]): string[] => {
  const scenario = script(...steps);
  return rewrite(scenario, play(scenario)).trimEnd().split("\n").slice(5);
};

describe("playing a scenario", () => {
  it("records every effect of `propose` and `read`, but only the status changes for `elect`", () => {
    assert.deepEqual(record("cluster 1 voter", "elect 1", "propose x on 1", "read r on 1", "expect r returns x"), [
      "cluster 1 voter",
      "elect 1",
      "> 1: leader in epoch 2, last index 2, commit 2",
      "propose x on 1",
      "> 1 accepts x as 2/3",
      "> 1 writes #3: 2/3 x",
      "> 1 commits 2/3 x",
      "read r on 1",
      "> 1 confirms read r at index 3",
      "> 1 serves read r: x",
      "expect r returns x",
    ]);
  });

  it("is deterministic and passes against its own recording", () => {
    const steps = ["cluster 3 voters, 1 learner", "elect 2", "propose 20 entries e on 2", "crash 2", "wait 5 s"];
    const once = record(...steps);
    assert.deepEqual(record(...steps), once);
    assert.equal(run(...once), null);
  });

  it("fails with a diff if the output differs from the recording", () => {
    const report = run("cluster 1 voter", "elect 1", "> 1: leader in epoch 7, last index 2, commit 2");
    assert.match(report ?? "", /^Title\nDescription\.\n\nline 7: elect 1\n {4}- .*epoch 7.*\n {4}\+ .*epoch 2/);
  });

  it("fails with the status of every member if an expectation does not hold", () => {
    const report = run("cluster 3 voters", "expect 1 leads");
    assert.match(report ?? "", /line 7: expect 1 leads\nthe role of 1: got follower, expected leader\n {4}1: follower/);
  });

  it("fails with a helpful message if a step cannot run", () => {
    assert.match(run("elect 1") ?? "", /must create a cluster first/);
    assert.match(run("engine zab") ?? "", /unknown engine zab, expected one of: raft/);
    assert.match(run("cluster 3 nodes") ?? "", /unknown command: 3 nodes/);
    assert.match(run("cluster 3 learners") ?? "", /a cluster needs at least one voter/);
    assert.match(run("cluster 1 voter", "crash 4") ?? "", /unknown member 4, expected one of: 1/);
    assert.match(run("cluster 1 voter", "start 1") ?? "", /member 1 is already running/);
    assert.match(
      run("cluster 1 voter", "crash 1 keeping 2 writes") ?? "",
      /has 0 writes in flight, expected at least 2/,
    );
    assert.match(
      run("cluster 3 voters", "deliver 1 -> 2") ?? "",
      /no message 1 -> 2 is held: there are no held messages/,
    );
    assert.match(run("cluster 3 voters", "stop holding 1 -> 2") ?? "", /no hold matches this filter/);
    assert.match(run("cluster 3 voters", "expect x committed") ?? "", /no request is named x/);
    assert.match(run("cluster 2 voters", "crash 2", "elect 1") ?? "", /member 1 did not win an election/);
  });

  it("holds messages, drops the oldest and delivers the newest out of order", () => {
    const lines = record(
      "cluster 2 voters, window of 4 messages",
      "elect 1",
      "hold append 1 -> 2",
      "quiet propose a, b, c on 1",
      "drop 1 -> 2",
      "deliver last append 1 -> 2",
      "deliver 1 -> 2",
      "expect commit 2 on 1",
    );
    const outputAfter = (command: string): string[] => {
      const from = lines.indexOf(command) + 1;
      return lines.slice(from, from + 1 + lines.slice(from).findIndex((line) => !line.startsWith(">"))).slice(0, -1);
    };
    assert.deepEqual(outputAfter("deliver last append 1 -> 2").slice(0, 1), [
      "> 2 -> 1 [2] appendResponse: rejected at 4, hint 2/2",
    ]);
    assert.deepEqual(outputAfter("drop 1 -> 2"), []);
  });

  it("on a crash, persists only the number of in-flight writes that the script specifies, and none by default", () => {
    const steps = ["cluster 1 voter", "elect 1", "hold disk of 1", "propose x, y on 1"];
    assert.equal(run(...record(...steps, "crash 1 keeping 1 write", "start 1", "expect log of 1 ends 2/3")), null);
    assert.equal(run(...record(...steps, "crash 1", "start 1", "expect log of 1 ends 2/2")), null);
  });

  it("stops a member that detects an invariant violation", () => {
    const lines = record("cluster 1 voter", "elect 1", "clock of 1 goes back 5 s", "read a on 1");
    assert.match(lines.at(-1) ?? "", /^> 1 stops: the clock moved backwards from/);
  });
});
