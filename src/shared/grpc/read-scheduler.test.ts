import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../environment.ts";
import { ReadScheduler } from "./read-scheduler.ts";

test("input that exceeds one time slice is handled in order in later iterations, while its connection is paused", () => {
  let now = 0;
  const callbacks: (() => void)[] = [];
  const clock = { now: () => now, soon: (run: () => void): void => void callbacks.push(run) } as Clock;
  const scheduler = new ReadScheduler(clock);
  const handled: string[] = [];
  const paused = new Set<string>();
  const receivers: ((chunk: Uint8Array) => void)[] = [];
  for (const name of ["a", "b", "c"]) {
    scheduler.read(
      {
        onData: (receive) => receivers.push(receive),
        pause: () => paused.add(name),
        resume: () => paused.delete(name),
      },
      (chunk) => {
        handled.push(`${name}${chunk[0]}`);
        now += 6;
      },
    );
  }
  const endIteration = (): string[] => {
    const seen = [handled.splice(0).join(), [...paused].sort().join()];
    for (const run of callbacks.splice(0)) run();
    return seen;
  };
  for (const round of [1, 2]) for (const receive of receivers) receive(new Uint8Array(65_536).fill(round));
  assert.deepEqual(endIteration(), ["a1,b1", "a,b,c"]);
  assert.deepEqual(endIteration(), ["c1,a2", "b,c"]);
  assert.deepEqual(endIteration(), ["b2,c2", ""]);
  for (const receive of receivers) receive(Uint8Array.of(3));
  assert.equal(callbacks.length, 0);
  assert.deepEqual(endIteration(), ["a3,b3,c3", ""]);
});

test("a large socket read is processed over several event-loop iterations without losing any bytes", () => {
  let now = 0;
  const callbacks: (() => void)[] = [];
  const clock = { now: () => now, soon: (run: () => void): void => void callbacks.push(run) } as Clock;
  const input = Buffer.alloc(1_000_000, "seven b");
  const pieces: Uint8Array[] = [];
  new ReadScheduler(clock).read({ onData: (receive) => receive(input), pause() {}, resume() {} }, (piece) => {
    pieces.push(piece);
    now += piece.length / 10_000;
  });
  assert.ok(now < 20, `the first iteration took ${now} ms`);
  while (callbacks.length > 0) callbacks.shift()?.();
  assert.deepEqual(Buffer.concat(pieces), input);
});
