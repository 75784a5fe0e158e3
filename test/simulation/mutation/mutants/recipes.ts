/**
 * Mutants of the coordination recipes, such as locks and counters: mutual exclusion, queue order and exactly-once
 * updates.
 */
import type { Mutant } from "../mutant.ts";

const withSession = "src/client/coordination/with-session.ts";
const hold = "src/client/coordination/hold.ts";
const holdState = "src/client/coordination/hold-state.ts";
const waitQueue = "src/client/coordination/wait-queue.ts";
const renewal = "src/client/session/renewal.ts";
const exactlyOnceWriter = "src/client/session/exactly-once-writer.ts";

export const recipes: readonly Mutant[] = [
  {
    name: "lock-without-lease-check",
    module: "coordination",
    description:
      "A waiter acquires the lock when no waiter is ahead of it, even though its own lease has expired and its key is gone.",
    source: "Jepsen, etcd 3.4.3 (2020); etcd-io/etcd#11456",
    engine: "any",
    profile: "recipes",
    patches: [
      {
        file: waitQueue,
        text: "    const request = { compare: [isCreatedAt(waiter.key, waiter.revision)], success: reads, failure: [] };",
        replacement: "    const request = { compare: [], success: reads, failure: [] };",
      },
      {
        file: withSession,
        text: "    using ctx = new OperationContext(clock, {}, outerCtx, session);",
        replacement: "    using ctx = new OperationContext(clock, {}, outerCtx);",
      },
      { file: hold, text: "    session.assertHeld();\n    const callbacks", replacement: "    const callbacks" },
    ],
  },
  {
    name: "acquired-when-predecessor-leaves",
    module: "coordination",
    description:
      "A waiter acquires the lock as soon as its predecessor's key is deleted, although the predecessor may have cancelled without holding it.",
    source: "etcd-io/etcd#16221",
    engine: "any",
    profile: "recipes",
    patches: [
      {
        file: waitQueue,
        text: "        await this.waitForDeletion(ahead.key, view.revision, ctx);\n        backoff.reset();",
        replacement: "        await this.waitForDeletion(ahead.key, view.revision, ctx);\n        return waiter;",
      },
    ],
  },
  {
    name: "writer-passes-writer",
    module: "coordination",
    description:
      "A writer waits for earlier readers but not for earlier writers, so two writers can hold the lock at once.",
    source: "etcd-io/etcd#16221",
    engine: "any",
    profile: "recipes",
    patches: [
      {
        file: "src/client/coordination/read-write-lock.ts",
        text: "prefix: writerPrefix, blockingPrefix: lockPrefix, label",
        replacement: "prefix: writerPrefix, blockingPrefix: readerPrefix, label",
      },
    ],
  },
  {
    name: "release-deletes-anothers-key",
    module: "coordination",
    description:
      "A release deletes the key without checking who created it, so a retried release deletes the next leader's key.",
    source: "redis.io, distributed locks: release a lock only if the client still holds it",
    engine: "any",
    profile: "lost responses",
    patches: [
      {
        file: exactlyOnceWriter,
        text: "    const request = { compare: [condition], success: [deleteOp(key)], failure: [] };",
        replacement: "    const request = { compare: [condition].slice(1), success: [deleteOp(key)], failure: [] };",
      },
    ],
  },
  {
    name: "released-before-abort",
    module: "coordination",
    description:
      "A release deletes the key before it aborts the holder's signal, so two clients briefly both consider themselves the holder.",
    source: "client/coordination/hold.ts",
    engine: "any",
    profile: "recipes",
    patches: [
      {
        file: holdState,
        text: "      this.#markGone(createReason);\n",
        replacement: "      this.#deletion ??= this.#source.drop().then(() => this.#markGone(createReason));\n",
      },
    ],
  },
  {
    name: "session-measured-from-response",
    module: "coordination",
    description:
      "A session measures its TTL from the renewal's response instead of its request, with no margin, so it outlives its lease.",
    source: "Gray and Cheriton 1989, leases; etcd clientv3 lease.go, KeepAlive",
    engine: "any",
    profile: "late responses",
    patches: [
      {
        file: renewal,
        text: "Math.max(this.heldUntil, sentAt + ttlMs - marginMs);",
        replacement: "Math.max(this.heldUntil, this.#clock.now() + ttlMs - 0 * marginMs);",
      },
    ],
  },
  {
    name: "holder-trusts-a-timer",
    module: "coordination",
    description:
      "A holder relies on a timer to detect expiry, so a process that was paused keeps writing before the timer fires.",
    source: "Kleppmann 2016, how to do distributed locking",
    engine: "any",
    profile: "pauses",
    patches: [
      {
        file: holdState,
        text: "    return this.#source.lease.check() && this.#createReason === null;",
        replacement: "    return this.#createReason === null;",
      },
    ],
  },
  {
    name: "add-retried-blindly",
    module: "coordination",
    description:
      "A write whose response was lost is retried without checking whether it was applied, so an addition is counted twice.",
    source: "Jepsen, jetcd 0.8.2",
    engine: "any",
    profile: "recipes",
    patches: [
      {
        file: exactlyOnceWriter,
        text: "if (this.#isOwnMarker(kv, marker, before)) return kv.modRevision;",
        replacement: "if (kv === null && ctx.isDone) return 0;",
      },
    ],
  },
  {
    name: "counter-folded-without-seal",
    module: "coordination",
    description: "A per-writer counter is folded while its parts can still change, so a concurrent addition is lost.",
    source: "docs/internals/counters.md",
    engine: "any",
    profile: "lost responses",
    patches: [
      {
        file: "src/client/coordination/counter-writer.ts",
        text: 'const canFold = state.isSealed || state.layout === "single";',
        replacement: 'const canFold = state.isSealed || state.layout === "single" || layout === "single";',
      },
    ],
  },
  {
    name: "counter-result-from-later-totals",
    module: "coordination",
    description:
      "After a lost response, an addition to a per-writer counter returns a value that includes later additions.",
    source: "docs/internals/counters.md",
    engine: "any",
    profile: "lost responses",
    patches: [
      {
        file: "src/client/coordination/counter-writer.ts",
        text: "return valueAt(state, revision);",
        replacement: "return state.value;",
      },
    ],
  },
  {
    name: "generation-not-advanced",
    module: "coordination",
    description:
      "After a lost response, the client checks whether the write was applied but does not fence it off, so it can still be applied later.",
    source: "client/session/exactly-once-writer.ts; etcd-io/jetcd retries",
    engine: "any",
    profile: "lost responses",
    patches: [
      {
        file: exactlyOnceWriter,
        text: "const isFinal = hasResponse || (await this.#tryAdvanceGeneration(generation));",
        replacement: "const isFinal = true;",
      },
    ],
  },
  {
    name: "waiter-key-not-deleted",
    module: "coordination",
    description: "A waiter that gives up leaves its key in the wait queue, which blocks all later waiters.",
    source: "etcd-io/etcd#8626, keys of cancelled waiters",
    engine: "any",
    profile: "recipes",
    patches: [
      { file: waitQueue, text: "      this.leave(waiter);\n      if (waitCtx", replacement: "      if (waitCtx" },
    ],
  },
  {
    name: "late-waiter-key-kept",
    module: "coordination",
    description: "A waiter that gives up before it knows whether its key was created never deletes that key.",
    source: "client/session/exactly-once-writer.ts",
    engine: "any",
    profile: "lost responses",
    patches: [
      {
        file: exactlyOnceWriter,
        text: "        if (settled.applied) await this.deleteIf(",
        replacement: "        if (!settled.applied) await this.deleteIf(",
      },
    ],
  },
  {
    name: "semaphore-exceeds-limit",
    module: "coordination",
    description:
      "A semaphore admits a client whenever at least one permit is free, however many permits the client requests.",
    source: "client/coordination/semaphore.ts",
    engine: "any",
    profile: "recipes",
    patches: [
      {
        file: "src/client/coordination/semaphore.ts",
        text: "      if (taken + wanted <= this.permits) return waiter;",
        replacement: "      if (taken < this.permits) return waiter;",
      },
    ],
  },
  {
    name: "guard-not-checked",
    module: "coordination",
    description:
      "A guarded write does not check that the lock is still held, so a paused holder overwrites the next holder's write.",
    source: "Burrows 2006, Chubby's sequencers",
    engine: "any",
    profile: "late responses",
    patches: [
      {
        file: "src/client/session/fenced-write.ts",
        text: "[...fences, ...request.compare]",
        replacement: "request.compare",
      },
    ],
  },
  {
    name: "guard-without-generation",
    module: "coordination",
    description:
      "A guarded write compares only its held keys, so one with an unknown outcome can undo the holder's later writes.",
    source: "the guard of Quorate 0.13",
    engine: "any",
    profile: "late requests",
    patches: [
      {
        file: "src/client/session/fenced-write.ts",
        text: "[...new Set(this.#holds.map(({ session }) => session.writes.generation))];",
        replacement: "[];",
      },
    ],
  },
];
