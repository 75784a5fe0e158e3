/** Runs the Watch service on a call that the test controls directly. */
import assert from "node:assert/strict";
import { fromBinary } from "@bufbuild/protobuf";
import type { Clock } from "../../../environment.ts";
import { type WatchResponse, WatchResponseSchema } from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import { Access } from "../access/access.ts";
import { ClusterView } from "../cluster-view.ts";
import type { BidiCall } from "../grpc-listener.ts";
import { watchMethods } from "../services/watch.ts";
import type { FakeReplica } from "./fake-replica.ts";

/** A stream without a connection. The test triggers incoming messages, the half-close and drain events. */
export class ScriptedCall implements BidiCall {
  readonly path = "/etcdserverpb.Watch/Watch";
  readonly cancelled = false;
  readonly written: WatchResponse[] = [];
  writable = true;
  ended = 0;
  message: (bytes: Uint8Array) => void = () => undefined;
  halfClose: () => void = () => undefined;
  drain: () => void = () => undefined;

  metadata(): null {
    return null;
  }

  onCancel(): void {}

  scheduleWork(run: () => void): void {
    run();
  }

  write(bytes: Uint8Array): boolean {
    assert.equal(this.ended, 0, "write after the stream ended");
    this.written.push(fromBinary(WatchResponseSchema, bytes));
    return this.writable;
  }

  onDrain(handle: () => void): void {
    this.drain = handle;
  }

  end(): void {
    this.ended += 1;
  }

  onMessage(handle: (bytes: Uint8Array) => void): void {
    this.message = handle;
  }

  onEnd(handle: () => void): void {
    this.halfClose = handle;
  }

  pause(): void {}

  resume(): void {}
}

export function scriptedWatch(replica: FakeReplica, clock: Clock): ScriptedCall {
  const limits = {
    maxRequestBytes: 1e6,
    maxTxnOps: 128,
    quotaBytes: 0,
    minLeaseTtlSeconds: 1,
    progressIntervalMs: 1_000,
    maxWatchersPerStream: 1_000,
  };
  const random = { uint32: () => 0, uint64: () => 0n };
  const stopping = new AbortController().signal;
  const access = new Access(replica, clock);
  const [method] = watchMethods({ replica, view: new ClusterView(replica), clock, random, limits, access, stopping });
  assert.ok(method?.kind === "bidi");
  const call = new ScriptedCall();
  method.handle(call);
  return call;
}
