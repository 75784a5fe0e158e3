import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import type { KeyValue } from "../../shared/wire/kv.ts";
import { NO_RANGE } from "../../shared/wire/request-codec.ts";
import { CommandKind, encodeCommand } from "./command.ts";
import { type CommandResult, Keyspace, KeyspaceLoader } from "./keyspace.ts";
import type { KeyspaceHash, KeyspaceImage } from "./snapshot-writer.ts";
import { command, rangeRequest } from "./testing/arbitraries.ts";
import { Model, type ModelResult } from "./testing/model.ts";

function plain({ key, createRevision, modRevision, version, value, lease }: KeyValue): KeyValue {
  return { key, createRevision, modRevision, version, value, lease };
}

/** Strips internal fields from a result's records, and replaces an error with its code. */
function toModelResult(result: CommandResult): ModelResult {
  if (result.type === "error") return { type: "error", revision: result.revision, code: result.error.code };
  return stripInternals(result) as ModelResult;
}

function stripInternals(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(stripInternals);
  if (typeof value !== "object" || value === null) return value;
  if ("modRevision" in value) return plain(value as KeyValue);
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, stripInternals(field)]));
}

function outcome(read: () => unknown): unknown {
  try {
    return stripInternals(read());
  } catch (error) {
    return (error as { code: string }).code;
  }
}

function hashOf(image: KeyspaceImage, revision = 0): KeyspaceHash {
  const slices = image.hash(revision);
  for (;;) {
    const slice = slices.next();
    if (slice.done) return slice.value;
  }
}

function restore(image: KeyspaceImage, chunkBytes: number): Keyspace {
  const loader = new KeyspaceLoader();
  for (const chunk of image.chunks(chunkBytes)) loader.push(new Uint8Array(chunk));
  return loader.finish();
}

/** Collects the observable keys, history, sizes, leases and alarms of a keyspace, for comparison with the model. */
function observableState(keyspace: Keyspace): unknown {
  const { revision, compactRevision } = keyspace;
  const ranges: unknown[] = [];
  for (let readRevision = Math.max(1, compactRevision - 1); readRevision <= revision + 1; readRevision++) {
    ranges.push(outcome(() => keyspace.range({ ...NO_RANGE, key: "\0", rangeEnd: "\0", revision: readRevision })));
  }
  const changes: unknown[] = [];
  keyspace.forEachChange(Math.max(0, compactRevision), (record) => {
    const previous = keyspace.previous(record);
    changes.push({
      change: plain(record),
      deleted: record.deleted,
      previous: previous === null ? null : plain(previous),
    });
    return true;
  });
  return {
    revision,
    compactRevision,
    keyCount: keyspace.keyCount,
    liveBytes: keyspace.liveBytes,
    historyBytes: keyspace.historyBytes,
    ranges,
    changes,
    leases: keyspace.leases
      .list()
      .map((lease) => ({ ...lease, keys: keyspace.leases.keys(lease.id) }))
      .sort((a, b) => (a.id < b.id ? -1 : 1)),
    alarms: keyspace.alarms.list(),
  };
}

function modelState(model: Model): unknown {
  const { revision, compactRevision } = model;
  const ranges: unknown[] = [];
  for (let readRevision = Math.max(1, compactRevision - 1); readRevision <= revision + 1; readRevision++) {
    ranges.push(outcome(() => model.range({ ...NO_RANGE, key: "\0", rangeEnd: "\0", revision: readRevision })));
  }
  const live = model.liveRecords("", "\0", revision);
  return {
    revision,
    compactRevision,
    keyCount: model.keyCount,
    liveBytes: model.liveBytes,
    historyBytes: model.historyBytes,
    ranges,
    changes: model.changesFrom(compactRevision),
    leases: [...model.leases]
      .map(([id, lease]) => ({
        id,
        ...lease,
        keys: live.filter((kv) => kv.lease === id).map((kv) => kv.key),
      }))
      .sort((a, b) => (a.id < b.id ? -1 : 1)),
    alarms: [...model.alarms]
      .map((alarm) => ({ memberId: BigInt(alarm.split("/")[0] ?? ""), alarm: Number(alarm.split("/")[1]) }))
      .sort((a, b) => a.alarm - b.alarm || (a.memberId < b.memberId ? -1 : 1)),
  };
}

const step = fc.oneof(
  { weight: 12, arbitrary: command.map((generated) => ({ type: "command" as const, command: generated })) },
  { weight: 4, arbitrary: rangeRequest.map((request) => ({ type: "range" as const, request })) },
  { weight: 3, arbitrary: fc.integer({ min: 1, max: 8 }).map((records) => ({ type: "sweep" as const, records })) },
  { weight: 1, arbitrary: fc.constantFrom(1, 50, 1 << 16).map((size) => ({ type: "restore" as const, size })) },
  { weight: 1, arbitrary: fc.constant({ type: "freeze" as const }) },
  { weight: 1, arbitrary: fc.constant({ type: "thaw" as const }) },
);

test("results and observable state match the reference model under random commands, sweeps, freezes and restores", async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 5, maxLength: 60, size: "max" }), (steps) => {
      const model = new Model();
      let keyspace = new Keyspace();
      // Receives only the commands, without explicit sweeps or restores.
      const twin = new Keyspace();
      let frozen: { image: KeyspaceImage; hash: KeyspaceHash; state: unknown } | null = null;
      for (const action of steps) {
        switch (action.type) {
          case "command": {
            const bytes = encodeCommand(action.command);
            const expected = model.apply(action.command);
            assert.deepEqual(toModelResult(keyspace.apply(bytes)), expected);
            assert.deepEqual(toModelResult(twin.apply(bytes)), expected);
            break;
          }
          case "range":
            assert.deepEqual(
              outcome(() => keyspace.range(action.request)),
              outcome(() => model.range(action.request)),
            );
            break;
          case "sweep":
            keyspace.sweep(action.records);
            break;
          case "restore":
            keyspace = restore(keyspace.freeze(), action.size);
            break;
          case "freeze":
            frozen?.image.release();
            frozen = { image: keyspace.freeze(), hash: hashOf(keyspace.freeze()), state: observableState(keyspace) };
            break;
          case "thaw":
            if (frozen === null) break;
            assert.deepEqual(observableState(restore(frozen.image, 64)), frozen.state);
            frozen = null;
            break;
        }
      }
      const expected = modelState(model);
      assert.deepEqual(observableState(keyspace), expected);
      assert.deepEqual(observableState(twin), expected);
      while (keyspace.sweep(3));
      assert.deepEqual(observableState(keyspace), expected);
      const reloaded = restore(keyspace.freeze(), 100);
      assert.deepEqual(observableState(reloaded), expected);
      for (let at = Math.max(1, keyspace.compactRevision); at <= keyspace.revision; at++) {
        const hash = hashOf(keyspace.freeze(), at);
        assert.deepEqual(hashOf(twin.freeze(), at), hash);
        assert.deepEqual(hashOf(reloaded.freeze(), at), hash);
      }
      if (frozen !== null) {
        assert.deepEqual(hashOf(frozen.image), frozen.hash);
        assert.deepEqual(observableState(restore(frozen.image, 64)), frozen.state);
      }
    }),
    { numRuns: 1000 },
  );
});

test("a command from a newer version throws, because skipping it would make the member diverge", () => {
  const keyspace = new Keyspace();
  assert.throws(() => keyspace.apply(Uint8Array.of(99, 8, 1)), { code: "MALFORMED_COMMAND" });
  // A malformed client request yields an error result instead, which is the same on all members.
  assert.equal(keyspace.apply(Uint8Array.of(CommandKind.put, 0xff)).type, "error");
});
