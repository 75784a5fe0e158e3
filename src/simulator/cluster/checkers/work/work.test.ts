/** Each property is kept by a good story, and sees what is wrong in a bad one. */
import assert from "node:assert/strict";
import { suite, test } from "node:test";
import type { WorkChecker } from "../../work/history.ts";
import { attempts } from "./attempts.ts";
import { checkpoints } from "./checkpoints.ts";
import { deduplication } from "./deduplication.ts";
import { holders } from "./holders.ts";
import { workCheckers } from "./index.ts";
import { keyOrder } from "./key-order.ts";
import { messages } from "./messages.ts";
import { oneHolder } from "./one-holder.ts";
import { schedules } from "./schedules.ts";
import { tasks } from "./tasks.ts";
import { WorkStory } from "./testing/history-builder.ts";

function says(checker: WorkChecker, story: WorkStory): string {
  return checker.check(story.history, story.truth)?.message ?? "nothing";
}

suite("checkers of work", () => {
  test("messages that are sent, received and acknowledged, and a task that is done, are all right", () => {
    const story = new WorkStory();
    story.acknowledged(story.given(story.sent()));
    story.acknowledged(story.given(story.sent({ key: "k" })));
    story.submitted();
    const run = story.ran();
    story.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    story.commit(["task/job//t/t0", '{"state":"done","result":{"run":0}}'], ["effect/job/t0", `${run.index}`]);
    const at = story.moment();
    story.history.ends.push({ type: "job", id: "t0", program: "p0.1", state: "done", run: 0, at });
    for (const checker of workCheckers) assert.equal(says(checker, story), "nothing", checker.name);
  });

  test("a message that goes and nobody acknowledged is seen, and one that never was", () => {
    const lost = new WorkStory();
    lost.sent();
    lost.commit([WorkStory.message(0), null]);
    assert.match(says(messages, lost), /was taken away at 3, and nobody acknowledged it/);
    const never = new WorkStory();
    never.told({ token: WorkStory.token(0) });
    assert.match(says(messages, never), /was nowhere then/);
    const twice = new WorkStory();
    twice.sent();
    twice.commit([`queue/mail//d/0/${WorkStory.token(0)}`, ""]);
    assert.match(says(messages, twice), /several places/);
  });

  test("what was refused and is received is seen", () => {
    const story = new WorkStory();
    story.given(story.sent({ fate: "refused", token: null }));
    assert.match(says(messages, story), /is of a send that was refused/);
  });

  test("who acknowledges what it has lost is seen", () => {
    const story = new WorkStory();
    const send = story.sent();
    const slow = story.given(send);
    story.commit([WorkStory.claim(0), null]);
    story.given(send, { attempt: 2 });
    story.acknowledged(slow);
    assert.match(says(holders, story), /delivery 0 .*: its holder had lost it at 4/);
  });

  test("of a line: who acknowledges what was begun anew is seen", () => {
    const story = new WorkStory();
    const send = story.sent({ key: "k" });
    story.commit(["queue/mail//c/00/@k", "p1.1"]);
    const begun = `queue/mail//a/${WorkStory.token(0)}`;
    const first = story.given(send, { fence: story.commit([begun, "1"]) });
    story.given(send, { fence: story.commit([begun, "2"]), attempt: 2 });
    story.acknowledged(first);
    assert.match(says(holders, story), /it was begun anew at 5/);
  });

  test("what is acknowledged twice, or refused and made, or told and not made is seen", () => {
    const refused = new WorkStory();
    const one = refused.given(refused.sent());
    refused.acknowledged(one);
    one.fate = "refused";
    assert.match(says(holders, refused), /was told that its ack is refused, and it was made/);
    const untrue = new WorkStory();
    Object.assign(untrue.given(untrue.sent()), { how: "ack", fate: "acknowledged", settled: untrue.moment() });
    assert.match(says(holders, untrue), /was told that its ack is made, and it was not/);
  });

  test("two who hold a message at once are seen", () => {
    const story = new WorkStory();
    const granted = (program: string): void => {
      story.history.holdings.push({
        resource: "message 0 of mail",
        program,
        key: WorkStory.claim(0),
        fence: story.commit([WorkStory.claim(0), program]),
        line: null,
        weight: 1,
        limit: 1,
        shares: false,
        ordered: false,
        granted: story.moment(),
        heldWhenGranted: true,
        ended: null,
        clockStopped: false,
      });
    };
    granted("p0.1");
    granted("p1.1");
    assert.match(says(oneHolder, story), /p1\.1, .* is beside p0\.1/);
  });

  test("a message of a key that overtakes one that was sent before it is seen, but not one that was sent meanwhile", () => {
    const story = new WorkStory();
    const first = story.sent({ key: "k" });
    const second = story.sent({ key: "k" });
    story.given(second);
    assert.match(says(keyOrder, story), /message 1 .* came before message 0/);
    first.returned = story.moment();
    assert.equal(says(keyOrder, story), "nothing");
  });

  test("two messages of one id are seen", () => {
    const story = new WorkStory();
    story.sent({ id: "i" });
    story.sent({ id: "i" });
    assert.match(says(deduplication, story), /were both told that theirs is the first/);
    const quiet = new WorkStory();
    quiet.given(quiet.sent({ id: "i" }));
    quiet.given(quiet.sent({ id: "i", fate: "unknown", token: null }));
    assert.match(says(deduplication, quiet), /is not the only message of its id/);
  });

  test("attempts that are not counted, and one too many, are seen; dead letters begin anew", () => {
    const story = new WorkStory();
    const send = story.sent();
    story.given(send);
    story.given(send);
    assert.match(says(attempts, story), /has no greater number/);
    const many = new WorkStory();
    many.given(many.sent(), { attempt: 4 });
    assert.match(says(attempts, many), /one too many/);
    const replayed = new WorkStory();
    const dead = replayed.sent();
    replayed.given(dead, { attempt: 3 });
    replayed.commit([`queue/mail//x/${WorkStory.token(0)}`, ""]);
    replayed.given(dead);
    assert.equal(says(attempts, replayed), "nothing");
  });

  test("a task that ends twice, or has its effect without its result, or twice, is seen", () => {
    const done = ["task/job//t/t0", '{"state":"done","result":{"run":0}}'] as const;
    const twice = new WorkStory();
    twice.submitted();
    twice.commit(done, ["effect/job/t0", "0"]);
    twice.commit(["task/job//t/t0", '{"state":"cancelled"}']);
    assert.match(says(tasks, twice), /went through open at 2, done at 3, cancelled at 4/);
    const early = new WorkStory();
    early.submitted();
    early.commit(["effect/job/t0", "0"]);
    early.commit(done);
    assert.match(says(tasks, early), /was made at 3 by run 0, and its task is done at 4/);
    const without = new WorkStory();
    without.submitted();
    without.commit(done);
    assert.match(says(tasks, without), /is done without its effect/);
  });

  test("a task that was said to be taken and was not, and an end that is not true, are seen", () => {
    const story = new WorkStory();
    const [invoked, returned] = [story.moment(), story.moment()];
    const submission = { type: "job", id: "t0", program: "p0.1", invoked, returned, isDuplicate: false };
    story.history.submissions.push({ ...submission, fate: "acknowledged" });
    assert.match(says(tasks, story), /was taken, and it was not/);
    const untrue = new WorkStory();
    untrue.submitted();
    const at = untrue.moment();
    untrue.history.ends.push({ type: "job", id: "t0", program: "p0.1", state: "done", run: 0, at });
    assert.match(says(tasks, untrue), /was told that the task t0 is done/);
  });

  test("checkpoints that go back, are written by who lost the task, or are not handed on are seen", () => {
    const back = new WorkStory();
    back.submitted();
    back.ran();
    back.commit(["task/job//h/t0", '{"step":2,"run":0}']);
    back.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    assert.match(says(checkpoints, back), /has checkpoint 1 of run 0 at 5, after 2/);
    const late = new WorkStory();
    late.submitted();
    late.ran();
    late.commit([`task/job//c/00/${WorkStory.token(0)}`, null]);
    late.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    assert.match(says(checkpoints, late), /its holder had lost it at 4/);
    const forgotten = new WorkStory();
    forgotten.submitted();
    const first = forgotten.ran();
    forgotten.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    first.checkpoints.push({ step: 1, returned: forgotten.moment(), fate: "acknowledged" });
    forgotten.ran({ attempt: 2 });
    assert.match(says(checkpoints, forgotten), /began from checkpoint 0, and 1 was kept before/);
  });

  test("a time that is left out is seen", () => {
    const story = new WorkStory();
    story.history.schedules.push({ name: "every", everyMs: 1_000, fate: "acknowledged", first: 5_000 });
    for (const time of [5_000, 6_000]) story.commit([`task/tick//t/every%40${time}`, '{"state":"open"}']);
    assert.equal(says(schedules, story), "nothing");
    story.commit(["task/tick//t/every%408000", '{"state":"open"}']);
    assert.match(says(schedules, story), /has fired at 8000, and not at 7000/);
  });
});
