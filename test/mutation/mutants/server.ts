/** The gRPC services: what clients are told. */
import type { Mutant } from "../mutant.ts";

const watch = "src/server/member/services/watch.ts";

export const server: readonly Mutant[] = [
  {
    name: "progress-before-events",
    module: "server",
    description:
      "Progress is told up to the newest revision while events before it still wait: caches miss them for good.",
    source: "etcd-io/etcd#15220",
    engine: "any",
    profile: "watches",
    patches: [
      {
        file: watch,
        text: "    if (!this.#outbox.isEmpty || !this.#areAllSynced(revision)) return;",
        replacement: "    if (!this.#areAllSynced(revision)) return;",
      },
      {
        file: watch,
        text: "      allSynced = isSynced(watcher, revision);",
        replacement: "      allSynced = watcher.request.startRevision <= revision;",
      },
      {
        file: watch,
        text: "      if (!state.hasRecentEvents && isSynced(state.watcher, revision) && this.#outbox.isEmpty) {",
        replacement: "      if (!state.hasRecentEvents) {",
      },
    ],
  },
  {
    name: "held-watcher-forgotten",
    module: "server",
    description:
      "A watcher that was held back for a slow client is not taken up again when it reads: it hears nothing any more.",
    source: "etcd-io/etcd#15402, #16839 (unsynced watchers that never sync)",
    engine: "any",
    profile: "watches",
    patches: [
      {
        file: watch,
        text: "    const paused = [...this.#paused];\n    this.#paused.clear();\n",
        replacement: "    this.#paused.clear();\n    const paused = [...this.#paused];\n",
      },
    ],
  },
  {
    name: "events-lost-on-full-stream",
    module: "server",
    description: "Events for a stream that has no room are dropped instead of kept until it has.",
    source: "etcd-io/etcd#17529; etcd-io/etcd#18879",
    engine: "any",
    profile: "quiet watches",
    patches: [
      {
        file: "src/server/member/services/watch-outbox.ts",
        text: "    this.#queue.push({ watchId, events, revision, fragment, next: 0 });\n",
        replacement: "    if (this.isEmpty) this.#queue.push({ watchId, events, revision, fragment, next: 0 });\n",
      },
    ],
  },
  {
    name: "cancelled-watcher-goes-on",
    module: "server",
    description: "A cancelled watcher is told further events after the word that it is cancelled.",
    source: "etcd-io/etcd watch.go (closing map of cancelled ids); etcd API: canceled is the last message",
    engine: "any",
    profile: "watches",
    patches: [{ file: watch, text: "    state.watcher.cancel();\n", replacement: "" }],
  },
  {
    name: "read-only-txn-as-it-is",
    module: "server",
    description: "A transaction that only reads is answered from what this member has: it shows the past.",
    source: "Jepsen etcd 3.4.3; etcd-io/etcd isTxnSerializable",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: "src/server/member/services/kv.ts",
        text: "          read(isSerializable(request), respond,",
        replacement: "          read(true, respond,",
      },
    ],
  },
  {
    name: "follower-reads-as-it-is",
    module: "server",
    description: "A member that knows a leader answers reads at once, without asking it how far the others are.",
    source: "Consul default reads, hashicorp/consul#2644; Jepsen Consul (2014)",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: "src/server/member/services/kv.ts",
        text: "    if (serializable) return run();",
        replacement: "    if (serializable || replica.status().engine.leader !== 0n) return run();",
      },
    ],
  },
  {
    name: "second-member-waits-for-commit",
    module: "server",
    description:
      "Who wants to join is told of its addition only when that is committed, which may need its vote: of two, always.",
    source: "Found here by the simulator, seed 102",
    engine: "any",
    profile: "changing members",
    patches: [
      {
        file: "src/server/replica/expected-members.ts",
        text: "  return recoveredMembers(applied, pending);",
        replacement: "  return applied.list();",
      },
    ],
  },
];
