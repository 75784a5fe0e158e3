/** Stores a value of the greatest depth, and reads it again. The argument names the kind of its levels. */
import assert from "node:assert/strict";
import { ClassRegistry } from "../../../src/shared/arguments/classes.ts";
import { MAX_DEPTH } from "../../../src/shared/arguments/survey.ts";
import { valueOf } from "../../../src/work/tasks/format/steps/step-format.ts";
import { TaskCodec } from "../../../src/work/tasks/store/task-codec.ts";
import { Box, classes, Payment } from "./classes.ts";

/** How many levels each kind takes, and how it wraps a part. */
const KINDS = {
  object: [1, (part) => ({ part })],
  array: [1, (part) => [part]],
  set: [1, (part) => new Set([part])],
  map: [2, (part) => new Map([["key", part]])],
  error: [2, (part) => Object.assign(new Error("no"), { part })],
  instance: [1, (part) => new Payment(part)],
  registered: [2, (part) => new Box(part)],
  toJSON: [2, (part) => ({ toJSON: () => ({ part }) })],
};

const codec = new TaskCodec("t", undefined, new Map(), new ClassRegistry().add(classes));
for (const kind of process.argv.slice(2)) {
  const [levels, wrap] = KINDS[kind];
  const stored = codec.encodeWhole(Array.from({ length: MAX_DEPTH / levels }).reduce(wrap, 1n), kind);
  assert.equal(codec.encodeWhole(codec.revive(valueOf({ value: stored }), kind), kind), stored);
}
