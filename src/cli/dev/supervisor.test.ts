import assert from "node:assert/strict";
import { test } from "node:test";
import { planMembers } from "./layout.ts";
import { type MemberEvents, type MemberExit, Supervisor } from "./supervisor.ts";

interface Launched {
  readonly name: string;
  readonly events: MemberEvents;
  readonly requests: string[];
}

const killed: MemberExit = { code: null, signal: "SIGKILL", reason: null };
const clean: MemberExit = { code: 0, signal: null, reason: null };

/** A supervisor with fake member processes and a manual clock. */
class Fixture {
  readonly output: string[] = [];
  readonly launched: Launched[] = [];
  readonly supervisor: Supervisor;
  #now = 0;
  #timers: { at: number; run: () => void }[] = [];

  constructor(members: number) {
    this.supervisor = new Supervisor({
      plans: planMembers({ members, basePort: 2379, dataDir: "data", engine: "raft" }),
      launch: ({ name }, events) => {
        const requests: string[] = [];
        this.launched.push({ name, events, requests });
        return { stop: () => void requests.push("stop"), kill: () => void requests.push("kill") };
      },
      print: (kind, line) => void this.output.push(`${kind}: ${line}`),
      now: () => this.#now,
      after: (delayMs, run) => {
        const timer = { at: this.#now + delayMs, run };
        this.#timers.push(timer);
        return () => {
          this.#timers = this.#timers.filter((other) => other !== timer);
        };
      },
    });
    this.supervisor.start();
  }

  /** Returns the member's most recently launched process. */
  member(name: string): Launched {
    const found = this.launched.findLast((launched) => launched.name === name);
    assert.ok(found !== undefined, `${name} was never launched`);
    return found;
  }

  reportStarted(...names: string[]): void {
    for (const name of names) this.member(name).events.report({ type: "started", memberId: `id-${name}` });
  }

  reportLeader(reporter: string, leader: string, epoch: number): void {
    const id = leader === "0" ? "0" : `id-${leader}`;
    this.member(reporter).events.report({ type: "leadership", leader: id, epoch });
  }

  advance(ms: number): void {
    this.#now += ms;
    const due = this.#timers.filter(({ at }) => at <= this.#now);
    this.#timers = this.#timers.filter(({ at }) => at > this.#now);
    for (const { run } of due) run();
  }

  /** Returns the lines printed since the last call. */
  takeOutput(): string[] {
    return this.output.splice(0);
  }
}

function readyFixture(): Fixture {
  const fixture = new Fixture(3);
  fixture.reportStarted("m1", "m2", "m3");
  fixture.reportLeader("m2", "m2", 2);
  fixture.takeOutput();
  return fixture;
}

test("prints the ready line once, when all members are up and there is a leader", () => {
  const fixture = new Fixture(3);
  fixture.reportStarted("m1", "m2");
  fixture.reportLeader("m1", "m2", 2);
  fixture.advance(1200);
  assert.deepEqual(fixture.takeOutput(), []);
  fixture.reportStarted("m3");
  assert.deepEqual(fixture.takeOutput(), ["ready: Ready after 1.2 s: m2 leads 3 members."]);
  fixture.reportLeader("m3", "m2", 2);
  assert.deepEqual(fixture.takeOutput(), []);
});

test("prints a leader change once, even if several members report it", () => {
  const fixture = readyFixture();
  for (const reporter of ["m1", "m3"]) fixture.reportLeader(reporter, "0", 3);
  for (const reporter of ["m1", "m2", "m3"]) fixture.reportLeader(reporter, "m3", 3);
  assert.deepEqual(fixture.takeOutput(), ["news: m3 is the new leader (term 3)"]);
  // A stale report from an earlier term.
  fixture.reportLeader("m1", "m2", 2);
  // The same leader is re-elected.
  fixture.reportLeader("m3", "m3", 4);
  assert.deepEqual(fixture.takeOutput(), []);
});

test("restarts a crashed member with exponential backoff, which resets after 30 s of uptime", () => {
  const fixture = readyFixture();
  fixture.advance(60_000);
  const pauses: number[] = [];
  for (let round = 0; round < 7; round++) {
    fixture.member("m1").events.ended(killed);
    const [line = ""] = fixture.takeOutput();
    const pause = Number(/trouble: m1 was killed by SIGKILL; restarting in ([\d.]+) s/.exec(line)?.[1]);
    pauses.push(pause);
    const before = fixture.launched.length;
    fixture.advance(pause * 1000 - 1);
    assert.equal(fixture.launched.length, before);
    fixture.advance(1);
    assert.equal(fixture.launched.length, before + 1);
    fixture.reportStarted("m1");
    assert.deepEqual(fixture.takeOutput(), ["news: m1 has restarted"]);
  }
  assert.deepEqual(pauses, [0.5, 1, 2, 4, 8, 10, 10]);
  fixture.advance(30_000);
  fixture.member("m1").events.ended({ code: 1, signal: null, reason: "the disk failed" });
  assert.deepEqual(fixture.takeOutput(), ["trouble: m1 exited with code 1: the disk failed; restarting in 0.5 s"]);
});

test("a configuration error on the first start is reported with the member's name and message", async () => {
  const fixture = new Fixture(3);
  fixture.member("m2").events.ended({ code: 2, signal: null, reason: "m2's folder belongs to another cluster" });
  assert.equal(await fixture.supervisor.configError, "m2: m2's folder belongs to another cluster");
  fixture.advance(60_000);
  assert.equal(fixture.launched.length, 3, "the member must not be restarted");
});

test("a member that has started before is restarted after a configuration error", () => {
  const fixture = readyFixture();
  fixture.member("m2").events.ended({ code: 2, signal: null, reason: "port in use" });
  fixture.advance(500);
  assert.equal(fixture.launched.length, 4);
});

test("stop() asks every running member to stop, waits for them, and cancels pending restarts", async () => {
  const fixture = readyFixture();
  fixture.member("m3").events.ended(killed);
  fixture.takeOutput();
  let stopped = false;
  const done = fixture.supervisor.stop().then(() => {
    stopped = true;
  });
  assert.deepEqual([fixture.member("m1").requests, fixture.member("m2").requests], [["stop"], ["stop"]]);
  fixture.member("m1").events.ended(clean);
  await Promise.resolve();
  assert.equal(stopped, false);
  fixture.member("m2").events.ended(clean);
  await done;
  fixture.advance(60_000);
  assert.equal(fixture.launched.length, 3);
  assert.deepEqual(fixture.takeOutput(), []);
});

test("a member that does not stop within the timeout is killed", async () => {
  const fixture = readyFixture();
  const done = fixture.supervisor.stop();
  fixture.member("m1").events.ended(clean);
  fixture.member("m3").events.ended(clean);
  fixture.advance(20_000);
  assert.deepEqual(fixture.member("m2").requests, ["stop", "kill"]);
  assert.deepEqual(fixture.takeOutput(), ["trouble: m2 did not stop within 20 s: killing it"]);
  fixture.member("m2").events.ended(killed);
  await done;
});
