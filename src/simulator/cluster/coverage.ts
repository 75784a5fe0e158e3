/**
 * Coverage counters, which record how often a run reached each rare code path. They are collected from outside the code
 * under test, from engine effects, log messages, faults and the members' own counters.
 */
import type { Effects } from "../../server/consensus/engine.ts";
import type { DiskOperation } from "../virtual/disk-call.ts";

/** A coverage counter that is incremented by every log message that matches `pattern`. */
interface LogCounter {
  readonly name: string;
  readonly pattern: RegExp;
}

/** Counters for log messages and notices. */
const logCounters: readonly LogCounter[] = [
  { name: "election won", pattern: /won the election/ },
  { name: "leader deposed", pattern: /leader becomes a follower/ },
  { name: "silent leader suspected", pattern: /has been silent for/ },
  { name: "leader lost quorum", pattern: /no response from a quorum/ },
  { name: "leadership transferred", pattern: /\(leadership transfer\)/ },
  { name: "leadership transfer aborted", pattern: /leadership transfer aborted/ },
  { name: "uncommitted entries dropped", pattern: /truncating \d+ uncommitted entries/ },
  { name: "joint membership", pattern: /joint|outgoing/ },
  { name: "peer restarted", pattern: /restarted: probing its log/ },
  { name: "peer lost data", pattern: /restarted without entries it had acknowledged/ },
  { name: "peer may have lost data", pattern: /may have lost acknowledged entries/ },
  { name: "member trusted again", pattern: /has brought this member up to date/ },
  { name: "snapshot transfer failed", pattern: /a snapshot did not reach/ },
  { name: "torn batch dropped at startup", pattern: /dropped a batch that was being written/ },
  { name: "corruption found at startup", pattern: /is damaged|checksum/ },
  { name: "disk full", pattern: /is full/ },
  { name: "disk no longer full", pattern: /has room again/ },
  { name: "disk stalled", pattern: /has not finished a write/ },
  { name: "waiting to join", pattern: /waiting for a member/ },
  { name: "removed from the cluster", pattern: /was removed from the cluster/ },
];

/** Counters for engine effects, and for members that start as untrusted. */
const effectCounters = ["snapshot sent", "snapshot installed", "log truncated", "untrusted start"] as const;

/**
 * Counters for optimizations that, in production, only a busy member uses. The test suite's fixed seeds must together
 * reach each of them.
 */
export const fastPathCounters = [
  "segment reused",
  "direct write",
  "short direct write",
  "failed direct write",
  "lease renewal endorsed",
  "commit delay expired",
  "log trimmed",
  "watch response paced",
  "silent leader suspected",
] as const;

export class Coverage {
  readonly #hits = new Map<string, number>();
  readonly #tracked: { readonly name: string; readonly count: () => number }[] = [];

  constructor() {
    for (const { name } of logCounters) this.#hits.set(name, 0);
    for (const name of [...effectCounters, ...fastPathCounters]) this.#hits.set(name, 0);
  }

  hit(name: string): void {
    this.#hits.set(name, (this.#hits.get(name) ?? 0) + 1);
  }

  /** Adds a member's own counter to the counter `name`. `count` is called whenever `counts` is read. */
  track(name: string, count: () => number): void {
    this.#tracked.push({ name, count });
  }

  diskOperation(operation: DiskOperation, path: string): void {
    if (operation === "rename" && path.includes("/recycled-")) this.hit("segment reused");
  }

  log(message: string): void {
    for (const { name, pattern } of logCounters) if (pattern.test(message)) this.hit(name);
  }

  effects(effects: Effects): void {
    if (effects.sendSnapshot.length > 0) this.hit("snapshot sent");
    if (effects.installSnapshot !== null) this.hit("snapshot installed");
    if (effects.write !== null && effects.write.truncateFrom !== null) this.hit("log truncated");
    for (const { reason } of effects.refused) this.hit(`refused: ${reason}`);
  }

  /** The number of hits of each counter, by name. 0 means that the path was never reached. */
  get counts(): ReadonlyMap<string, number> {
    const counts = new Map(this.#hits);
    for (const { name, count } of this.#tracked) counts.set(name, (counts.get(name) ?? 0) + count());
    return counts;
  }
}
