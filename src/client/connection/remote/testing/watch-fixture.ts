/** Scripted members that accept watches, and helpers to build watch responses and inspect requests. */
import assert from "node:assert/strict";
import { GrpcStatus } from "../../../../errors.ts";
import type { WatchEvent, WatchResponse } from "../../../../shared/wire/kv.ts";
import * as methods from "../../../../shared/wire/methods.ts";
import type { CallFailure } from "../../channel.ts";
import type { Watch, WatchBatch } from "../../store.ts";
import { failure, type ScriptedMember, type ScriptedStream } from "./scripted-member.ts";
import { header, rangeResponse, StoreFixture } from "./store-fixture.ts";

export interface Creation {
  readonly watchId: bigint;
  readonly startRevision: bigint;
}

/** Returns the requests of one type that the stream has received. */
export function receivedRequests<T = Creation>(stream: ScriptedStream, type: string): T[] {
  return (stream.requests as { requestUnion: { case: string; value: T } }[])
    .filter(({ requestUnion }) => requestUnion.case === type)
    .map(({ requestUnion }) => requestUnion.value);
}

export function response(watchId: number, revision: number, overrides: Partial<WatchResponse> = {}): WatchResponse {
  const empty = { created: false, canceled: false, compactRevision: 0, cancelReason: "", fragment: false, events: [] };
  return { header: header(revision), watchId, ...empty, ...overrides };
}

export function put(key: string, modRevision: number): WatchEvent {
  const kv = { key, createRevision: modRevision, modRevision, version: 1, value: "v", lease: 0n };
  return { type: "put", kv, prevKv: null };
}

/**
 * Consumes a watch in the background and records each batch as `<revision>:<keys>`. `done` settles when the watch ends.
 */
export function consume(watch: Watch): { readonly batches: string[]; readonly done: Promise<void> } {
  const batches: string[] = [];
  const run = async (): Promise<void> => {
    for await (const batch of watch) batches.push(formatBatch(batch));
  };
  const done = run();
  done.catch(() => undefined);
  return { batches, done };
}

function formatBatch({ revision, events }: WatchBatch): string {
  return `${revision}:${events.map(({ kv }) => kv.key).join("")}`;
}

export interface WatchFixture {
  readonly world: StoreFixture;
  readonly members: readonly ScriptedMember[];
  /** The revision that the members report. Tests can change it. */
  readonly cluster: { revision: number };
  /** The streams that were opened on any member, in order. */
  readonly streams: readonly ScriptedStream[];
  stream(this: void, index: number): ScriptedStream;
}

/** Creates two members that accept every watch at `cluster.revision`, which starts at 10. */
export function watchFixture(seed = 1, version = "3.5.21"): WatchFixture {
  const world = new StoreFixture(seed);
  const cluster = { revision: 10 };
  const streams: ScriptedStream[] = [];
  const members = world.members("a:1", "b:1");
  for (const member of members) {
    member.on(methods.status, () => ({ version }));
    member.on(methods.range, () => rangeResponse(cluster.revision));
    member.onStream = (stream) => {
      streams.push(stream);
      stream.onRequest = ({ requestUnion }: { requestUnion: { case: string; value: Creation } }) => {
        if (requestUnion.case !== "createRequest") return;
        stream.send(response(Number(requestUnion.value.watchId), cluster.revision, { created: true }));
      };
    };
  }
  const stream = (index: number): ScriptedStream => {
    const found = streams[index];
    assert.ok(found !== undefined, `there are ${streams.length} streams`);
    return found;
  };
  return { world, members, cluster, streams, stream };
}

export function connectionError(): CallFailure {
  return failure("UNAVAILABLE", GrpcStatus.unavailable, true);
}
