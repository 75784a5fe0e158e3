/**
 * The keys of a rate limiter, under `rate/<name>//`.
 *
 *     window                       the sum of the costs admitted in the window, in decimal; its lease ends the window
 *     window-settings              `<limit> <windowMs>` of the call that opened the window, on the same lease
 *     window.<ms>                  a further window of another length (`conflict.ts`), with its own lease and `-settings`
 *     window.pause.<ms>.<lease>    a pause; earlier releases read it as a window that is full for every limit
 *     wait/<lease>.<n>             a client whose calls wait in order (`queue-key.ts`), and their costs (`queued-costs.ts`)
 *     waiter/<lease>.<n>           that client's oldest ticket, for 0.14, which reads no key that sorts before this one
 *     wait-passed                  written by each count that passes the queue, on the main window's lease
 *     left/<lease>.<n>             keeps a delayed request from creating a client's keys again
 */

import type { ByteString, KeyValue, LeaseId } from "../../../shared/wire/kv.ts";
import { describeNamed, namePrefix } from "../../kv/names.ts";
import { parseCounterValue } from "../counter.ts";
import { parseSettings, type Settings } from "./conflict.ts";

export const SETTINGS_SUFFIX = "-settings";

export interface OpenWindow {
  readonly kv: KeyValue;
  readonly count: bigint;
  /** Null if 0.1 opened the window. */
  readonly settings: Settings | null;
}

export interface Pause {
  readonly kv: KeyValue;
  readonly durationMs: number;
}

/** A limiter's keys at one revision. */
export interface Snapshot {
  readonly revision: number;
  readonly windows: readonly OpenWindow[];
  /** Newest first, without those that a newer pause outlasts. */
  readonly pauses: readonly Pause[];
  /** Empty unless the read included them. */
  readonly waiters: readonly KeyValue[];
  /** Whether the latest count has passed the queue. False unless the read included the queue. */
  readonly isLastCountPass: boolean;
}

export class LimiterKeys {
  readonly description: string;
  readonly prefix: ByteString;
  /** The main window. All windows and pauses have it as their prefix. */
  readonly main: ByteString;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(name: string) {
    this.prefix = namePrefix("rate", name);
    this.main = `${this.prefix}window`;
    this.description = describeNamed("rate limiter", name);
  }

  /** The prefix of further windows and of pauses. */
  get further(): ByteString {
    return `${this.main}.`;
  }

  get pauses(): ByteString {
    return `${this.main}.pause.`;
  }

  /** The prefix of the wait queue's keys. They sort just before `main`, so one range can read both. */
  get queue(): ByteString {
    return `${this.prefix}wait`;
  }

  get waiters(): ByteString {
    return `${this.prefix}wait/`;
  }

  /** The waiters as 0.14 writes and reads them. No other key sorts between these and `waiters`. */
  get oldWaiters(): ByteString {
    return `${this.prefix}waiter/`;
  }

  get lastPass(): ByteString {
    return `${this.prefix}wait-passed`;
  }

  pause(durationMs: number, lease: LeaseId): ByteString {
    return `${this.pauses}${durationMs}.${lease.toString(16)}`;
  }

  parse(kvs: readonly KeyValue[], revision: number): Snapshot {
    const windows: OpenWindow[] = [];
    const pauses: Pause[] = [];
    for (const kv of kvs) {
      if (kv.key < this.main) continue;
      if (kv.key.startsWith(this.pauses)) {
        pauses.push({ kv, durationMs: Number.parseInt(kv.key.slice(this.pauses.length), 10) });
      } else if (!kv.key.endsWith(SETTINGS_SUFFIX)) {
        const stored = kvs.find(({ key, lease }) => key === kv.key + SETTINGS_SUFFIX && lease === kv.lease);
        const settings = parseSettings(stored?.value ?? "");
        windows.push({ kv, count: parseCounterValue(kv.value, this.description), settings });
      }
    }
    const lastPass = kvs.find(({ key }) => key === this.lastPass);
    const isLastCountPass = windows.some(({ kv }) => kv.modRevision === lastPass?.modRevision);
    return { revision, windows, pauses: withoutOutlasted(pauses), waiters: this.parseQueue(kvs), isLastCountPass };
  }

  /** Returns one key for each waiting client. */
  parseQueue(kvs: readonly KeyValue[]): KeyValue[] {
    const clients = new Map<string, KeyValue>();
    for (const prefix of [this.oldWaiters, this.waiters]) {
      for (const kv of kvs) if (kv.key.startsWith(prefix)) clients.set(kv.key.slice(prefix.length), kv);
    }
    return [...clients.values()];
  }
}

function withoutOutlasted(pauses: Pause[]): Pause[] {
  const kept: Pause[] = [];
  for (const pause of pauses.sort((a, b) => b.kv.createRevision - a.kv.createRevision)) {
    const newer = kept.at(-1);
    if (newer === undefined || pause.durationMs > newer.durationMs) kept.push(pause);
  }
  return kept;
}
