import assert from "node:assert/strict";
import { test } from "node:test";
import { FrameReader, frameOf } from "./frames.ts";

test("messages arrive whole and in order, whatever the size of the chunks", () => {
  const messages = [undefined, { n: 1n }, Buffer.from("bytes"), new Float64Array([0.5]), "x".repeat(300)];
  const bytes = Buffer.concat(messages.map(frameOf));
  for (let size = 1; size <= bytes.length; size++) {
    const [reader, received] = [new FrameReader(), []];
    for (let at = 0; at < bytes.length; at += size) received.push(...reader.read(bytes.subarray(at, at + size)));
    assert.deepEqual(received, messages);
  }
});
