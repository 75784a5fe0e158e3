import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { MemberId } from "../../environment.ts";
import type { Effects, EngineStart, Input } from "./engine.ts";
import { type EngineObserver, withObserver } from "./observed-engine.ts";
import { defaultEngine } from "./testing/cluster.ts";
import { initialMembership } from "./testing/fake-engines.ts";
import { raftProtocol } from "./testing/raft-protocol.ts";

class RecordingObserver implements EngineObserver {
  readonly lines: string[] = [];
  readonly effects: Effects[] = [];

  started(id: MemberId, incarnation: number, start: EngineStart): void {
    this.lines.push(`${id} starts incarnation ${incarnation} with ${start.entries.length}`);
  }

  stepped(id: MemberId, incarnation: number, input: Input, now: number): void {
    this.lines.push(`${id}/${incarnation} ${input.type} at ${now}`);
  }

  drained(id: MemberId, incarnation: number, effects: Effects, status: { readonly role: string }): void {
    this.lines.push(`${id}/${incarnation} ${status.role} drained`);
    this.effects.push(effects);
  }
}

const start: EngineStart = {
  ...raftProtocol.genesis(initialMembership, new Uint8Array(0)),
  snapshot: null,
  untrusted: false,
};
const options = (id: MemberId) => ({ ...defaultEngine, id, seed: 3 });

describe("an observed engine", () => {
  it("behaves like the wrapped engine, and passes the same effects to the observer and the caller", () => {
    const recorder = new RecordingObserver();
    const engine = withObserver(raftProtocol, recorder).create(options(1n), start, 0);
    const plain = raftProtocol.create(options(1n), start, 0);
    for (let now = 0; now < 3000; now += 25) {
      for (const each of [engine, plain]) each.step({ type: "tick" }, now);
      const effects = engine.effects();
      assert.equal(effects, recorder.effects.at(-1));
      assert.deepEqual(effects, plain.effects());
    }
    assert.equal(engine.status.role, plain.status.role);
    assert.equal(engine.entryAt(1), start.entries[0]);
  });

  it("reports each start, input and drain with the member's incarnation", () => {
    const recorder = new RecordingObserver();
    const kind = withObserver(raftProtocol, recorder);
    kind.create(options(1n), start, 0).step({ type: "tick" }, 5);
    kind.create(options(2n), start, 0);
    const restarted = kind.create(options(1n), start, 7);
    restarted.step({ type: "read", id: 4 }, 8);
    restarted.effects();
    assert.deepEqual(recorder.lines, [
      "1 starts incarnation 1 with 1",
      "1/1 tick at 5",
      "2 starts incarnation 1 with 1",
      "1 starts incarnation 2 with 1",
      "1/2 read at 8",
      "1/2 follower drained",
    ]);
  });
});
