import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuorateError } from "../../../errors.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { StreamCall } from "../grpc-listener.ts";
import { WatchEncoder } from "./watch-encoder.ts";
import { WatchOutbox } from "./watch-outbox.ts";

/** A fake stream that counts the written messages and records how it ended. */
class RecordingStream {
  messages = 0;
  ended: QuorateError | null | undefined = undefined;
  readonly call: StreamCall = {
    path: "/",
    metadata: () => null,
    cancelled: false,
    onCancel: () => undefined,
    scheduleWork: (run) => run(),
    onDrain: () => undefined,
    write: () => {
      this.messages++;
      return true;
    },
    writable: true,
    end: (error) => {
      this.ended = error ?? null;
    },
  };
}

test("an encoding error ends the affected stream and is not thrown to the watch hub", () => {
  const stream = new RecordingStream();
  const outbox = new WatchOutbox({
    call: stream.call,
    encoder: new WatchEncoder(),
    header: (revision) => ({ clusterId: 1n, memberId: 1n, revision, raftTerm: 1 }),
    maxFragmentBytes: 1 << 20,
    onEmpty: () => undefined,
  });
  // The fractional version makes encoding fail. It substitutes for a revision above 256 MiB, which is too expensive to
  // test.
  const kv: KeyValue = { key: "k", createRevision: 2, modRevision: 2, version: 0.5, value: "", lease: 0n };
  outbox.sendEvents({ watchId: 0, events: [{ type: "put", kv, prevKv: null }], revision: 2, fragment: false });
  assert.deepEqual([stream.messages, stream.ended?.code], [0, "INTERNAL"]);
});
