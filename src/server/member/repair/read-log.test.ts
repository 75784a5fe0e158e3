import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryKind } from "../../consensus/engine.ts";
import { engines } from "../../consensus/engines.ts";
import { RecordType, ResetKind } from "../../persistence/record.ts";
import type { SalvagedRecord } from "../../persistence/salvage/segment.ts";
import { parseEngineChoice } from "../choose-engine.ts";
import { GROUP } from "../member-options.ts";
import { Candidates } from "./candidates.ts";
import { LogReader } from "./read-log.ts";

function record(type: RecordType, kind: number, index: number): SalvagedRecord {
  const data = new Uint8Array(0);
  return { is: "record", type, kind, group: GROUP, index, epoch: 2, data, isIntact: true, offset: 0, end: 0 };
}

const entry = (index: number, kind: EntryKind = EntryKind.noop): SalvagedRecord =>
  record(RecordType.entry, kind, index);

function intactIndexes(parts: readonly SalvagedRecord[]): number[] {
  const candidates = new Candidates({ index: 0, epoch: 0 });
  const reader = new LogReader(parseEngineChoice(engines, "paxos").kind, candidates);
  reader.read({ path: "log", header: null, parts });
  reader.finish(false);
  return candidates.choose().flatMap(({ index, isIntact }) => (isIntact ? [index] : []));
}

test("Multi-Paxos entries after a hole in the log are usable for repair only once a snapshot covers the hole", () => {
  const withHole = [entry(1), entry(2, EntryKind.hole), entry(3), entry(4), entry(5)];
  assert.deepEqual(intactIndexes(withHole), [1]);
  // The records that an acceptor writes when it receives a snapshot for a position that is already in its log.
  const installed = [record(RecordType.snapshot, ResetKind.keep, 4), record(RecordType.truncate, 0, 5), entry(5)];
  assert.deepEqual(intactIndexes([...withHole, ...installed, entry(6)]), [1, 5, 6]);
});
