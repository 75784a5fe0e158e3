/** Each checker must accept a valid history and detect the violation in an invalid one. */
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
import { purges } from "./purges.ts";
import { schedules } from "./schedules.ts";
import { tasks } from "./tasks.ts";
import { WorkHistoryBuilder, type Write } from "./testing/history-builder.ts";

function violationOf(checker: WorkChecker, builder: WorkHistoryBuilder): string {
  return checker.check(builder.history, builder.reference)?.message ?? "nothing";
}

suite("queue, task and schedule checkers", () => {
  test("accept a history with acknowledged messages and a completed task", () => {
    const builder = new WorkHistoryBuilder();
    builder.acknowledge(builder.deliver(builder.send()));
    builder.acknowledge(builder.deliver(builder.send({ key: "k" })));
    builder.submit();
    const run = builder.startRun();
    builder.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    builder.commit(["task/job//t/t0", '{"state":"done","result":{"run":0}}'], ["effect/job/t0", `${run.index}`]);
    const at = builder.timestamp();
    builder.history.ends.push({ type: "job", id: "t0", program: "p0.1", state: "done", run: 0, at });
    for (const checker of workCheckers) assert.equal(violationOf(checker, builder), "nothing", checker.name);
  });

  test("detect a message that is deleted without an ack, never stored, or stored twice", () => {
    const lost = new WorkHistoryBuilder();
    lost.send();
    lost.commit([WorkHistoryBuilder.messageKey(0), null]);
    assert.match(violationOf(messages, lost), /was deleted at 3 without an acknowledgement/);
    const never = new WorkHistoryBuilder();
    never.recordSend({ token: WorkHistoryBuilder.messageId(0) });
    assert.match(violationOf(messages, never), /before it was stored/);
    const twice = new WorkHistoryBuilder();
    twice.send();
    twice.commit([`queue/mail//d/0/${WorkHistoryBuilder.messageId(0)}`, ""]);
    assert.match(violationOf(messages, twice), /several locations/);
  });

  test("detect the delivery of a message whose send was refused", () => {
    const builder = new WorkHistoryBuilder();
    builder.deliver(builder.send({ outcome: "refused", token: null }));
    assert.match(violationOf(messages, builder), /comes from a refused send/);
  });

  test("detect an ack by a consumer that has lost its claim", () => {
    const builder = new WorkHistoryBuilder();
    const send = builder.send();
    const slow = builder.deliver(send);
    builder.commit([WorkHistoryBuilder.claimKey(0), null]);
    builder.deliver(send, { attempt: 2 });
    builder.acknowledge(slow);
    assert.match(violationOf(holders, builder), /delivery 0 .*: the claim was lost at 4/);
  });

  test("detect an ack of a grouped message after a new attempt has started", () => {
    const builder = new WorkHistoryBuilder();
    const send = builder.send({ key: "k" });
    builder.commit(["queue/mail//c/00/@k", "p1.1"]);
    const attemptsKey = `queue/mail//a/${WorkHistoryBuilder.messageId(0)}`;
    const first = builder.deliver(send, { fence: builder.commit([attemptsKey, "1"]) });
    builder.deliver(send, { fence: builder.commit([attemptsKey, "2"]), attempt: 2 });
    builder.acknowledge(first);
    assert.match(violationOf(holders, builder), /a new attempt started at 5/);
  });

  test("detect a refused ack that was committed, and a successful ack that was not", () => {
    const refused = new WorkHistoryBuilder();
    const delivery = refused.deliver(refused.send());
    refused.acknowledge(delivery);
    delivery.outcome = "refused";
    assert.match(violationOf(holders, refused), /its ack was reported as refused, but was committed/);
    const misreported = new WorkHistoryBuilder();
    Object.assign(misreported.deliver(misreported.send()), {
      action: "ack",
      outcome: "acknowledged",
      settled: misreported.timestamp(),
    });
    assert.match(violationOf(holders, misreported), /its ack was reported as successful, but was not committed/);
  });

  test("detect two consumers that hold a message at the same time", () => {
    const builder = new WorkHistoryBuilder();
    const granted = (program: string): void => {
      builder.history.holdings.push({
        resource: "message 0 of mail",
        program,
        key: WorkHistoryBuilder.claimKey(0),
        fence: builder.commit([WorkHistoryBuilder.claimKey(0), program]),
        waitQueue: null,
        weight: 1,
        limit: 1,
        shares: false,
        ordered: false,
        granted: builder.timestamp(),
        heldWhenGranted: true,
        ended: null,
        clockStopped: false,
      });
    };
    granted("p0.1");
    granted("p1.1");
    assert.match(violationOf(oneHolder, builder), /p1\.1, .* overlaps with p0\.1/);
  });

  test("detect a message that overtakes an earlier one in its group, unless the sends were concurrent", () => {
    const builder = new WorkHistoryBuilder();
    const first = builder.send({ key: "k" });
    const second = builder.send({ key: "k" });
    builder.deliver(second);
    assert.match(violationOf(keyOrder, builder), /message 1 .* came before message 0/);
    first.returned = builder.timestamp();
    assert.equal(violationOf(keyOrder, builder), "nothing");
  });

  test("detect two messages with the same deduplication ID", () => {
    const builder = new WorkHistoryBuilder();
    builder.send({ id: "i" });
    builder.send({ id: "i" });
    assert.match(violationOf(deduplication, builder), /were both reported as the original/);
    const quiet = new WorkHistoryBuilder();
    quiet.deliver(quiet.send({ id: "i" }));
    quiet.deliver(quiet.send({ id: "i", outcome: "unknown", token: null }));
    assert.match(violationOf(deduplication, quiet), /is not the only message with its deduplication ID/);
  });

  test("detect uncounted attempts and attempts over the limit, but allow a replayed dead letter to restart the count", () => {
    const builder = new WorkHistoryBuilder();
    const send = builder.send();
    builder.deliver(send);
    builder.deliver(send);
    assert.match(violationOf(attempts, builder), /has no higher attempt number/);
    const many = new WorkHistoryBuilder();
    many.deliver(many.send(), { attempt: 4 });
    assert.match(violationOf(attempts, many), /exceeds the limit of 3 attempts/);
    const replayed = new WorkHistoryBuilder();
    const dead = replayed.send();
    replayed.deliver(dead, { attempt: 3 });
    replayed.commit([`queue/mail//x/${WorkHistoryBuilder.messageId(0)}`, ""]);
    replayed.deliver(dead);
    assert.equal(violationOf(attempts, replayed), "nothing");
  });

  test("allow one uncounted run of a message that was only marked, unless it was retried", () => {
    const count = `queue/mail//a/${WorkHistoryBuilder.messageId(0)}`;
    const verdict = (write, overrides = {}) => {
      const builder = new WorkHistoryBuilder();
      const send = builder.send();
      builder.deliver(send, { fence: builder.commit(write), ...overrides });
      builder.deliver(send);
      return violationOf(attempts, builder);
    };
    assert.equal(verdict([count, "0"]), "nothing");
    assert.match(verdict([count, "0"], { action: "retry", outcome: "acknowledged" }), /no higher attempt number/);
    assert.match(verdict(["other", ""]), /neither counted nor marked/);
  });

  test("detect a task that ends twice, or whose effect is missing or not atomic with its result", () => {
    const done = ["task/job//t/t0", '{"state":"done","result":{"run":0}}'] as const;
    const twice = new WorkHistoryBuilder();
    twice.submit();
    twice.commit(done, ["effect/job/t0", "0"]);
    twice.commit(["task/job//t/t0", '{"state":"cancelled"}']);
    assert.match(violationOf(tasks, twice), /went through open at 2, done at 3, cancelled at 4/);
    const early = new WorkHistoryBuilder();
    early.submit();
    early.commit(["effect/job/t0", "0"]);
    early.commit(done);
    assert.match(violationOf(tasks, early), /was written at 3 by run 0, but its task is done at 4/);
    const without = new WorkHistoryBuilder();
    without.submit();
    without.commit(done);
    assert.match(violationOf(tasks, without), /is done without its effect/);
  });

  test("let only cancel() reopen a task, only a failed one, and only to cancel it", () => {
    const verdict = (states: string[], isCancelCalled = true) => {
      const builder = new WorkHistoryBuilder();
      builder.submit();
      for (const [at, state] of states.entries()) {
        const call = { type: "job", id: "t0", program: "p0.1", invoked: builder.timestamp(), response: null };
        if (at === 1 && isCancelCalled) builder.history.cancellations.push(call);
        builder.commit(["task/job//t/t0", JSON.stringify({ state })]);
      }
      return violationOf(tasks, builder);
    };
    assert.equal(verdict(["failed", "open", "cancelled"]), "nothing");
    assert.match(verdict(["failed", "open", "cancelled"], false), /went through/);
    assert.match(verdict(["failed", "open", "failed"]), /went through/);
    assert.match(verdict(["cancelled", "open", "cancelled"]), /went through/);
  });

  test("detect an acknowledged submission that was not stored, and a misreported task outcome", () => {
    const builder = new WorkHistoryBuilder();
    const [invoked, returned] = [builder.timestamp(), builder.timestamp()];
    const submission = { type: "job", id: "t0", program: "p0.1", invoked, returned, isDuplicate: false };
    builder.history.submissions.push({ ...submission, outcome: "acknowledged" });
    assert.match(violationOf(tasks, builder), /was acknowledged before it was stored/);
    const misreported = new WorkHistoryBuilder();
    misreported.submit();
    const at = misreported.timestamp();
    misreported.history.ends.push({ type: "job", id: "t0", program: "p0.1", state: "done", run: 0, at });
    assert.match(violationOf(tasks, misreported), /saw task t0 as done/);
  });

  test("detect a checkpoint that goes backwards, is written after the claim was lost, or is not passed to the next attempt", () => {
    const back = new WorkHistoryBuilder();
    back.submit();
    back.startRun();
    back.commit(["task/job//h/t0", '{"step":2,"run":0}']);
    back.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    assert.match(violationOf(checkpoints, back), /has checkpoint 1 of run 0 at 5, after 2/);
    const late = new WorkHistoryBuilder();
    late.submit();
    late.startRun();
    late.commit([`task/job//c/00/${WorkHistoryBuilder.messageId(0)}`, null]);
    late.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    assert.match(violationOf(checkpoints, late), /the claim was lost at 4/);
    const forgotten = new WorkHistoryBuilder();
    forgotten.submit();
    const first = forgotten.startRun();
    forgotten.commit(["task/job//h/t0", '{"step":1,"run":0}']);
    first.checkpoints.push({ step: 1, returned: forgotten.timestamp(), outcome: "acknowledged" });
    forgotten.startRun({ attempt: 2 });
    assert.match(violationOf(checkpoints, forgotten), /started from checkpoint 0, but checkpoint 1 was already stored/);
  });

  test("detect a purged task that was running, starts again or leaves a key", () => {
    const verdict = (before: readonly Write[], purged: readonly Write[], startsAgain = false): string => {
      const builder = new WorkHistoryBuilder();
      builder.submit();
      builder.commit(...before);
      const invoked = builder.timestamp();
      builder.history.purges.push({ type: "job", prefix: "t", includesFinished: false, invoked, result: null });
      builder.commit(["task/job//t/t0", null], ...purged);
      if (startsAgain) builder.startRun({ fence: builder.commit() });
      return violationOf(purges, builder);
    };
    const [progress, claim] = ["task/job//p/t0", `task/job//c/00/${WorkHistoryBuilder.messageId(0)}`];
    assert.equal(verdict([[progress, "1"]], [[progress, null]]), "nothing");
    assert.match(verdict([[progress, "1"]], []), /p\/t0 remains/);
    assert.match(verdict([[claim, "p1.1"]], [[claim, null]]), /while a worker held/);
    assert.match(verdict([], [], true), /deleted at 4, before run 0/);
  });

  test("detect a skipped occurrence of a schedule", () => {
    const builder = new WorkHistoryBuilder();
    builder.history.schedules.push({ name: "every", everyMs: 1_000, outcome: "acknowledged", first: 5_000 });
    for (const time of [5_000, 6_000]) builder.commit([`task/tick//t/every%40${time}`, '{"state":"open"}']);
    assert.equal(violationOf(schedules, builder), "nothing");
    builder.commit(["task/tick//t/every%408000", '{"state":"open"}']);
    assert.match(violationOf(schedules, builder), /fired at 8000 instead of 7000/);
  });
});
