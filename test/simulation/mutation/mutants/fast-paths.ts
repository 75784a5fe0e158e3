/** Mutants of optimizations that only a busy cluster uses. Each is harmless until its optimization is active. */
import type { Mutant } from "../mutant.ts";

const chain = "src/server/persistence/segment-chain.ts";
const direct = "src/shared/direct-io/direct-writer.ts";
const watch = "src/server/member/services/watch.ts";

export const fastPaths: readonly Mutant[] = [
  {
    name: "shortened-promise-reported-in-full",
    module: "consensus",
    description:
      "A follower with a silence limit keeps its lease promise only for that long, but reports a whole election timeout: the old leader serves stale reads.",
    source: "docs/internals/consensus.md: promises are explicit",
    engine: "raft",
    profile: "leader lease expiry",
    patches: [
      {
        file: "src/server/consensus/raft/heartbeat.ts",
        text: "sentAt: m.sentAt, leaseDurationMs });",
        replacement: "sentAt: m.sentAt, leaseDurationMs: leaseDurationMs && s.options.electionTimeoutMs });",
      },
    ],
  },
  {
    name: "suspicion-ends-promise",
    module: "consensus",
    description:
      "A follower that suspects its leader drops a longer lease promise that it made under load: the old leader serves stale reads.",
    source: "Raft thesis §6.4.1",
    engine: "any",
    profile: "leader lease expiry",
    patches: [
      {
        file: "src/server/consensus/common/base-engine.ts",
        text: "    const timeoutMs = Math.round(s.silence.timeoutMs);",
        replacement: "    const timeoutMs = Math.round(s.silence.timeoutMs);\n    s.grantedLeaseExpiresAt = s.now;",
      },
    ],
  },
  {
    name: "segment-reused-before-release",
    module: "storage",
    description:
      "A busy log takes a segment for reuse before it checks that a snapshot covers it: acknowledged entries are overwritten.",
    source: "docs/internals/storage.md: segments are deleted once every group has released its entries",
    engine: "any",
    profile: "reused segments",
    patches: [
      {
        file: chain,
        text: "      if (![...oldest.highest].every(",
        replacement:
          "      if (await this.#recycled.keep(oldest)) {\n        this.#sealed.shift();\n        continue;\n      }\n      if (![...oldest.highest].every(",
      },
    ],
  },
  {
    name: "segment-reuse-throws",
    module: "storage",
    description:
      "Reusing a segment throws. The log reports a storage failure, and the member restarts as if its disk had failed.",
    source: "Yuan et al., Simple testing can prevent most critical failures (OSDI 2014)",
    engine: "any",
    profile: "default",
    patches: [
      {
        file: "src/server/persistence/recycled-segments.ts",
        text: "    const next = this.#files.shift();",
        replacement: '    const next = this.#files.shift();\n    if (next !== undefined) throw new Error("reuse");',
      },
    ],
  },
  {
    name: "reused-segment-named-first",
    module: "storage",
    description:
      "A reused segment gets its new name before its new header: after a crash, the old header looks like corruption.",
    source: "Pillai et al., All file systems are not created equal (OSDI 2014)",
    engine: "any",
    profile: "reused segments",
    patches: [
      {
        file: chain,
        text:
          "      await append(file, [encodeSegmentHeader(header), ...first.pieces], 0);\n" +
          "      if (spare === null) await disk.rename(temporaryPath, path);\n      else ",
        replacement:
          "      if (recycled !== null) await disk.rename(temporaryPath, path);\n" +
          "      await append(file, [encodeSegmentHeader(header), ...first.pieces], 0);\n" +
          "      if (spare === null) await disk.rename(temporaryPath, path);\n      else if (recycled === null) ",
      },
    ],
  },
  {
    name: "direct-write-stale-first-block",
    module: "storage",
    description:
      "After an append that crosses a block boundary, the next one repeats the wrong block and overwrites durable records.",
    source: "docs/internals/storage.md: a direct write repeats the earlier bytes of its first block",
    engine: "any",
    profile: "direct writes",
    patches: [
      {
        file: direct,
        text: "    if (used > BLOCK_BYTES) buffer.copyWithin(0, used - (used % BLOCK_BYTES), used);\n",
        replacement: "",
      },
    ],
  },
  {
    name: "direct-write-block-not-reloaded",
    module: "storage",
    description:
      "After a write through the page cache, the next direct write repeats an outdated copy of its first block.",
    source: "open(2), NOTES: mixing O_DIRECT and buffered IO on one file",
    engine: "any",
    profile: "direct writes",
    patches: [
      {
        file: direct,
        text: "    if (offset !== this.#end && offset % BLOCK_BYTES !== 0) await this.#loadFirstBlock(offset);\n",
        replacement: "",
      },
    ],
  },
  {
    name: "direct-write-short-accepted",
    module: "storage",
    description: "A short direct write counts as complete: the end of an acknowledged batch is not on the disk.",
    source: "write(2): a successful write may transfer fewer bytes than requested",
    engine: "any",
    profile: "direct writes",
    patches: [
      {
        file: direct,
        text: "      if ((await descriptor.write(length, position)) < length) return false;",
        replacement: "      await descriptor.write(length, position);",
      },
    ],
  },
  {
    name: "endorsement-without-quorum",
    module: "replica",
    description:
      "A single follower's confirmation is accepted in a cluster of five voters, so a deposed leader renews leases that its successor expires.",
    source: "etcd-io/etcd#15247",
    engine: "any",
    profile: "migrated leaders, five members",
    patches: [
      {
        file: "src/server/replica/follower-confirmation.ts",
        text: "  if (voters.length > 3 || outgoing.length > 0 ||",
        replacement: "  if (outgoing.length > 0 ||",
      },
    ],
  },
  {
    name: "deferred-entries-counted",
    module: "replica",
    description:
      "A leader that extends a follower's deferral counts the withheld entries as replicated, and commits them.",
    source: "docs/internals/consensus.md: deferred replication does not change the commit rule",
    engine: "raft",
    profile: "default",
    patches: [
      {
        file: "src/server/consensus/common/pacing.ts",
        text: "    p.deferral = isDeferred ? defer(s, p, delayMs) : null;",
        replacement:
          "    const before = p.deferral;\n    p.deferral = isDeferred ? defer(s, p, delayMs) : null;\n" +
          "    if (before !== null && p.deferral !== null && p.deferral !== before) p.next = 1 + (p.match = lastIndex);",
      },
    ],
  },
  {
    name: "trim-without-snapshot",
    module: "replica",
    description: "No snapshot is taken for a member that needs trimmed entries: it never catches up.",
    source: "Ongaro, Consensus: Bridging Theory and Practice, chapter 5",
    engine: "any",
    profile: "trimmed logs",
    patches: [
      {
        file: "src/server/replica/snapshots.ts",
        text: "      if (!this.#taker.isReady) return;\n      this.#isSnapshotRequested = true;\n",
        replacement: "",
      },
    ],
  },
  {
    name: "progress-overtakes-paced-events",
    module: "server",
    description:
      "A progress response is sent before the events that the pacer delays: a client that resumes from it misses them.",
    source: "etcd-io/etcd#15220",
    engine: "any",
    profile: "paced watches",
    patches: [
      {
        file: watch,
        text:
          "    this.#batcher.flushAll();\n" +
          "    this.#outbox.sendResponse(this.#response(NO_WATCH_ID, revision, {}));",
        replacement: "    this.#outbox.sendResponse(this.#response(NO_WATCH_ID, revision, {}));",
      },
    ],
  },
  {
    name: "paced-events-not-resumed",
    module: "server",
    description:
      "Events that were merged while a stream was full are not sent when it drains: the watcher receives nothing more.",
    source: "src/server/member/services/watch-batcher.ts",
    engine: "any",
    profile: "paced watches",
    patches: [
      {
        file: watch,
        text: "    this.#batcher.flushAll();\n    for (const watcher of paused)",
        replacement: "    for (const watcher of paused)",
      },
    ],
  },
  {
    name: "commit-delay-never-expires",
    module: "replica",
    description: "Only the first commit delay gets a timer: the leader then waits forever for writers that have left.",
    source: "docs/internals/requests.md, commit delay",
    engine: "any",
    profile: "delayed commits",
    patches: [{ file: "src/server/replica/commit-delay.ts", text: "    this.#timer = null;\n", replacement: "" }],
  },
  {
    name: "eager-claim-not-recovered",
    module: "work",
    description: "A worker ignores an eager start whose response was lost: the task stays claimed, and never runs.",
    source: "docs/internals/work.md, eager start",
    engine: "any",
    profile: "eager starts",
    patches: [
      {
        file: "src/work/queue/eager/eager-consumer.ts",
        text: "return await this.#readClaim(message);",
        replacement: "return null;",
      },
    ],
  },
  {
    name: "batch-error-charged-to-all",
    module: "work",
    description: "Every task of a batch whose handler throws uses an attempt.",
    source: "docs/jobs/batches.md",
    engine: "any",
    profile: "batches",
    patches: [
      {
        file: "src/work/tasks/worker/task-batch.ts",
        text: 'task.batchState = "thrown";',
        replacement: 'task.batchState = "shared";',
      },
    ],
  },
  {
    name: "batch-results-misaligned",
    module: "work",
    description: "The tasks of a batch get the results of one another.",
    source: "docs/jobs/batches.md",
    engine: "any",
    profile: "batches",
    patches: [
      {
        file: "src/work/tasks/worker/task-batch.ts",
        text: "members[at] as Member",
        replacement: "members.at(at - 1) as Member",
      },
    ],
  },
  {
    name: "batch-acknowledged-after-error",
    module: "work",
    description: "The messages of a batch whose handler throws are acknowledged.",
    source: "docs/jobs/batches.md",
    engine: "any",
    profile: "batches",
    patches: [
      {
        file: "src/work/queue/processor.ts",
        text: "again.push(message);",
        replacement: "settlements.add(message.ack());",
      },
    ],
  },
];
