import assert from "node:assert/strict";
import { test } from "node:test";
import { TestWire } from "../testing/test-wire.ts";
import { Outgoing } from "./outgoing.ts";
import { Sender } from "./sender.ts";
import { Slab } from "./slab.ts";

/** A stream that counts the reads of its send window. */
class CountingStream extends Outgoing<CountingStream> {
  windowReads = 0;

  constructor(id: number) {
    super(id, 1_000);
    let window = 1_000;
    Object.defineProperty(this, "sendWindow", {
      get: () => {
        this.windowReads += 1;
        return window;
      },
      set: (value: number) => {
        window = value;
      },
    });
    this.enqueue(new Uint8Array(5));
  }
}

test("opening the connection window one byte at a time does not scan all blocked streams", () => {
  const sent: number[] = [];
  const sender = new Sender<CountingStream>(new TestWire(() => undefined), new Slab(), {
    begin: () => false,
    end: () => true,
    sent: ({ id }) => sent.push(id),
    drained: () => undefined,
  });
  sender.window = 0;
  const streams = Array.from({ length: 1_000 }, (_, n) => new CountingStream(2 * n + 1));
  for (const stream of streams) sender.schedule(stream);
  sender.pump();
  for (const stream of streams) stream.windowReads = 0;
  for (let n = 0; n < 100; n++) {
    sender.increaseWindow(1);
    sender.pump();
  }
  const windowReads = streams.reduce((sum, stream) => sum + stream.windowReads, 0);
  assert.ok(windowReads <= 400, `${windowReads} window reads for 100 bytes`);
  sender.increaseWindow(10_000);
  sender.pump();
  assert.equal(sent.length, streams.length, "all streams are sent once the window opens");
  assert.equal(sender.hasWork, false);
});
