/** A fixture that connects a remote store to scripted members, in virtual time. */

import type { Clock } from "../../../../environment.ts";
import { SeededRandom } from "../../../../server/consensus/random.ts";
import type { PutRequest, ResponseHeader } from "../../../../shared/wire/kv.ts";
import { ClockRate, VirtualClock } from "../../../../simulator/virtual/clock.ts";
import { VirtualProcess } from "../../../../simulator/virtual/process.ts";
import { streamFrom, VirtualRandom } from "../../../../simulator/virtual/random.ts";
import { settle } from "../../../../simulator/virtual/testing/settle.ts";
import { Timeline } from "../../../../simulator/virtual/timeline.ts";
import type { WatchRequest } from "../../store.ts";
import type { RemoteStoreOptions } from "../options.ts";
import { RemoteStore } from "../remote-store.ts";
import { ScriptedMember } from "./scripted-member.ts";

/** A promise that a test waits for must settle within this much virtual time. */
const MAX_RUN_MS = 600_000;

export class StoreFixture {
  readonly timeline: Timeline = new Timeline(settle);
  readonly random: SeededRandom;
  readonly clock: Clock;

  constructor(seed = 1) {
    this.random = new SeededRandom(seed);
    this.clock = new VirtualClock(this.timeline, new ClockRate(this.timeline), new VirtualProcess(this.timeline));
  }

  members(...endpoints: readonly string[]): ScriptedMember[] {
    return endpoints.map((endpoint) => new ScriptedMember(endpoint, this.clock));
  }

  store(members: readonly ScriptedMember[], options: Partial<RemoteStoreOptions> = {}): RemoteStore {
    const random = new VirtualRandom(streamFrom(this.random));
    return new RemoteStore({ ...options, diallers: members, clock: this.clock, random });
  }

  /** Advances virtual time by `ms`. */
  async advance(ms: number): Promise<void> {
    await this.timeline.run(ms);
  }

  /** Advances virtual time until `promise` settles, and returns its result. */
  async runUntil<T>(promise: Promise<T>): Promise<T> {
    let settled = false;
    const onSettled = (): void => {
      settled = true;
    };
    promise.then(onSettled, onSettled);
    const ended = await this.timeline.run(MAX_RUN_MS, () => settled);
    if (!ended) throw new Error(`the promise did not settle within ${MAX_RUN_MS} ms of virtual time`);
    return promise;
  }
}

export function header(revision: number): ResponseHeader {
  return { clusterId: 1n, memberId: 1n, revision, raftTerm: 1 };
}

export function putRequest(key: string, value: string, overrides: Partial<PutRequest> = {}): PutRequest {
  return { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false, ...overrides };
}

export function watchRequest(key: string, overrides: Partial<WatchRequest> = {}): WatchRequest {
  return { key, rangeEnd: "", startRevision: 0, prevKv: false, without: [], progress: false, ...overrides };
}

/** Returns a decoded range response, which contains key "a" if `value` is given. */
export function rangeResponse(revision: number, value?: string): unknown {
  const kv = { key: "a", createRevision: 1, modRevision: 1, version: 1, value, lease: 0n };
  const kvs = value === undefined ? [] : [kv];
  return { header: header(revision), result: { kvs, more: false, count: kvs.length, keysOnly: false } };
}

export function putResponse(revision: number): unknown {
  return { header: header(revision), result: { prevKv: null } };
}
