/** Small bugs in the library, each of which a command of examples/methods/README.md must report as a wrong result. */
import type { Patch } from "../simulation/mutation/mutant.ts";

export interface Fault {
  readonly name: string;
  /** The program in examples/methods. */
  readonly demo: string;
  readonly patches: readonly Patch[];
  /** Matches the wrong result that it reports, so that a failure with another cause does not count. */
  readonly error: RegExp;
}

function fault(demo: string, name: string, error: RegExp, file: string, text: string, replacement: string): Fault {
  return { name, demo, patches: [{ file: `src/${file}`, text, replacement }], error };
}

const RING_DEPENDS_ON_SIZE = [
  "client/placement/ring.ts",
  "hashUint32(n, idHash)",
  "hashUint32(n, idHash + nodes.length)",
] as const;

const RANKED_ELECTION = "src/client/coordination/ranked-election.ts";

export const FAULTS: readonly Fault[] = [
  fault(
    "consensus",
    "add-retried-blindly",
    /^the counter: got 204, expected 200$/,
    "client/session/exactly-once-writer.ts",
    "if (this.#isOwnMarker(kv, marker, before)) return kv.modRevision;",
    "",
  ),
  fault(
    "regions",
    "leadership-never-returns",
    /^the leader is not in the preferred region after 60 s$/,
    "server/consensus/common/transfer.ts",
    "startTransfer(s, leadership, best.id);",
    "",
  ),
  {
    name: "earliest-candidate-outranks-highest",
    demo: "election",
    patches: [
      { file: RANKED_ELECTION, text: "b.number - a.number || a.kv.createRevision", replacement: "a.kv.createRevision" },
      // Otherwise the wrong leader would yield within milliseconds, and the demonstration might not see it.
      { file: RANKED_ELECTION, text: "highest.number <= this.number", replacement: "true" },
    ],
    error: /^the leader by highest number: got '3', expected '7'$/,
  },
  fault(
    "locks",
    "holder-trusts-a-timer",
    /^the holder did not notice that its lock had expired$/,
    "client/coordination/hold-state.ts",
    "return this.#source.lease.check() && this.#createReason === null;",
    "return this.#createReason === null;",
  ),
  {
    name: "guard-not-checked",
    demo: "locks",
    patches: [
      {
        file: "src/client/session/fenced-write.ts",
        text: "if (!canGuard(hold)) throw fenced(hold.what);",
        replacement: ";",
      },
      {
        file: "src/client/session/fenced-write.ts",
        text: "[...fences, ...request.compare]",
        replacement: "request.compare",
      },
    ],
    error: /^the fenced key: got 'paid by one'/,
  },
  fault(
    "redis",
    "held-lock-granted",
    /^the lock was granted again while its holder is alive$/,
    "backends/redis/scripts/lock.ts",
    "if not holder and not handOver() then",
    "if not handOver() then",
  ),
  fault(
    "redis",
    "ttl-taken-for-seconds",
    /^the dead holder kept the lock for 30 s$/,
    "backends/redis/index.ts",
    "Math.ceil(options.sessionTtlMs ?? DEFAULT_TTL_MS)",
    "1_000 * Math.ceil(options.sessionTtlMs ?? DEFAULT_TTL_MS)",
  ),
  fault(
    "consistency",
    "session-forgets-its-writes",
    /^the reads at the level "read your writes": got \[ 'old', 'old' \]/,
    "client/connection/remote/consistency.ts",
    "return freshness.seen;",
    "return 0;",
  ),
  fault(
    "replicas",
    "merge-keeps-one-value",
    /^the shop's prices: got \[ 5 \], expected \[ 4, 5 \]$/,
    "integrations/merging/map-record.ts",
    "...survivors(b, a)].sort(inOrder)",
    "...survivors(b, a)].sort(inOrder).slice(-1)",
  ),
  fault(
    "commit",
    "commit-drops-writes",
    /^the transaction after recovery: got 'us aborted, asia aborted, eu /,
    "transactions/store/store-participant.ts",
    "[...writes, ...releaseOps(transaction, record)]",
    "releaseOps(transaction, record)",
  ),
  fault("hashing", "smaller-ring-moves-all-points", /^the servers that lost keys: /, ...RING_DEPENDS_ON_SIZE),
  fault(
    "partitions",
    "shares-ignore-current-owners",
    /^partitions that moved: got \d+, expected 6$/,
    "client/placement/shares.ts",
    '(held.get(owner ?? "") ?? free).push(partition)',
    "free.push(partition)",
  ),
  fault("growth", "larger-ring-moves-all-points", /^the servers that gained keys: /, ...RING_DEPENDS_ON_SIZE),
  fault(
    "growth",
    "first-worker-claims-the-backlog",
    /^worker 2 got no task from the backlog/,
    "work/queue/delivery/adaptive-prefetch.ts",
    "Math.min(max, concurrency * (1 + ahead))",
    "max",
  ),
  {
    name: "tenants-hashed-again",
    demo: "sharding",
    patches: [
      {
        file: "examples/recipes/stores.ts",
        text: "(await this.#directory.get(keyOf(tenant)))?.value",
        replacement: "rendezvous(await this.refresh()).locate(tenant)?.id",
      },
    ],
    error: /^the stores of existing tenants: /,
  },
  fault(
    "balancing",
    "request-not-retried",
    /^failed requests: got [1-9]/,
    "client/discovery/registry/call-policy.ts",
    "DEFAULT_ATTEMPTS = 3;",
    "DEFAULT_ATTEMPTS = 1;",
  ),
  fault(
    "nginx",
    "proxy-does-not-retry",
    /^failed requests: got [1-9]/,
    "cli/template/compile.ts",
    "eta.render(render, functions, { filepath })",
    'eta.render(render, functions, { filepath }).replace("proxy_pass", "proxy_next_upstream off; proxy_pass")',
  ),
  fault(
    "tasks",
    "stored-steps-ignored",
    /^the report's steps: got 'fetch by worker 2, /,
    "work/tasks/run/log/step-log.ts",
    "filter(({ run }) => run === this.run)",
    "filter(({ run }) => run !== this.run)",
  ),
];
