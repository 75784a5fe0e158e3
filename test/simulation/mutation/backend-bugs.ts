/** One-line bugs that break a main guarantee of each backend, and the tests of the gate that catch them. */
import { ENTITY_BUGS } from "./entity-bugs.ts";
import type { Patch } from "./mutant.ts";
import { RELATED_TASK_BUGS } from "./related-task-bugs.ts";

export interface BackendBug {
  /** The backend and the bug's effect, in kebab-case. */
  readonly name: string;
  readonly patches: readonly Patch[];
  /** The gate's file that catches the bug, as a path from the project root. */
  readonly testFile: string;
  /** Selects the tests to run. One of them must fail. */
  readonly testName: RegExp;
  /** Matches the report of that failure, so that a failure with another cause does not count. */
  readonly error: RegExp;
}

export const BACKEND_BUGS: readonly BackendBug[] = [
  ...ENTITY_BUGS,
  {
    name: "embedded-restart-ends-remote-sessions",
    patches: [
      {
        file: "src/server/member/thread/stale-sessions.ts",
        text: "leases.list().filter(({ id }) => isPrivateSession(id))",
        replacement: "leases.list()",
      },
    ],
    testFile: "test/server/embedded/restart.integration.test.ts",
    testName: /keeps its own keys and other clients' locks/,
    error: /ERR_ASSERTION/,
  },
  {
    name: "cluster-commits-conflicting-transactions",
    patches: [
      {
        file: "src/server/state-machine/txn.ts",
        text: "context.outcomes.push(succeeded);",
        replacement: "context.outcomes.push(succeeded || request.compare.length > 1);",
      },
    ],
    testFile: "test/backends/behaviour/recipes.test.ts",
    testName: /concurrent transactions preserve a total/,
    error: /strictly deep-equal/,
  },
  {
    name: "etcd-lease-outlives-its-ttl-in-the-client",
    patches: [
      {
        file: "src/client/connection/remote/leases.ts",
        text: "ttlSeconds: Number(response.TTL), sentAt",
        replacement: "ttlSeconds: Number(response.TTL) * 1_000, sentAt",
      },
    ],
    testFile: "test/backends/conformance/etcd.integration.test.ts",
    testName: /^lock: a partitioned holder's signal aborts/,
    error: /Missing expected exception/,
  },
  {
    name: "etcd-imported-keys-never-expire",
    patches: [
      {
        file: "src/cli/etcd-snapshot/import-keys.ts",
        text: "leases.attach(record.key, record.lease, 0n);",
        replacement: "",
      },
    ],
    testFile: "src/cli/etcd-snapshot/keyspace.integration.test.ts",
    testName: /the same after an export and an import/,
    error: /Property failed/,
  },
  {
    name: "postgres-guard-accepts-lost-lock",
    patches: [
      {
        file: "src/backends/postgres/guard.ts",
        text: "if (found === CHECKED.lost) throw fenced(keys.description);",
        replacement: "",
      },
    ],
    testFile: "test/backends/postgres/guard.integration.test.ts",
    testName: /a lock that was lost unnoticed is refused/,
    error: /Missing expected rejection/,
  },
  {
    name: "redis-releases-lock-of-another-holder",
    patches: [
      {
        file: "src/backends/redis/scripts/lock.ts",
        text: "if holds() and (redis.call('HGET'",
        replacement: "if holder and (redis.call('HGET'",
      },
    ],
    testFile: "test/backends/redis/conformance.integration.test.ts",
    testName: /cannot release its successor's lock/,
    error: /Missing expected rejection/,
  },
  {
    name: "redis-renews-lock-of-another-holder",
    patches: [
      {
        file: "src/backends/redis/scripts/lock.ts",
        text: "return holds() and redis.call(",
        replacement: "return holder and redis.call(",
      },
    ],
    testFile: "test/backends/redis/renewal.integration.test.ts",
    testName: /loses a lock, a permit/,
    error: /every hold is lost/,
  },
  {
    name: "zookeeper-writer-ignores-readers",
    patches: [
      {
        file: "src/backends/zookeeper/layout.ts",
        text: 'a.role !== "read" || b.role !== "read"',
        replacement: 'a.role !== "read" && b.role !== "read"',
      },
    ],
    testFile: "test/backends/zookeeper/conformance.integration.test.ts",
    testName: /admits many readers or one writer/,
    error: /BackendHold/,
  },
  {
    name: "consul-releases-lock-of-another-holder",
    patches: [
      { file: "src/backends/consul/lock.ts", text: '{ Verb: "check-session", Key, Session },', replacement: "" },
    ],
    testFile: "test/backends/consul/conformance.integration.test.ts",
    testName: /cannot release its successor's lock/,
    error: /Missing expected rejection/,
  },
  {
    name: "consul-lists-unhealthy-instance-as-up",
    patches: [
      {
        file: "src/backends/consul/services/instances.ts",
        text: '=== 0 : Status !== "passing"',
        replacement: "=== 0 : false",
      },
    ],
    testFile: "test/backends/consul/services.integration.test.ts",
    testName: /services registered directly in Consul/,
    error: /state: 'down'/,
  },
  {
    name: "kubernetes-deletes-lease-of-another-holder",
    patches: [
      {
        file: "src/backends/kubernetes/lease-resource.ts",
        text: "{ preconditions: { uid, resourceVersion } }",
        replacement: "{}",
      },
    ],
    testFile: "test/backends/kubernetes/smoke.integration.test.ts",
    testName: /cannot release its successor's lock/,
    error: /Missing expected rejection/,
  },
  {
    name: "kubernetes-renews-lost-lease",
    patches: [
      {
        file: "src/backends/kubernetes/claim.ts",
        text: "if (own === null) break;",
        replacement: "if (own === null) return true;",
      },
    ],
    testFile: "test/backends/kubernetes/smoke.integration.test.ts",
    testName: /another program took over/,
    error: /Missing expected rejection/,
  },
  {
    name: "rabbitmq-acknowledges-earlier-messages",
    patches: [
      {
        file: "src/backends/rabbitmq/subscription.ts",
        text: "ack(raw, index === prefixEnd)",
        replacement: "ack(raw, true)",
      },
    ],
    testFile: "test/backends/rabbitmq/smoke.integration.test.ts",
    testName: /an unacknowledged message that precedes acknowledged ones/,
    error: /unhandled messages/,
  },
  {
    name: "rabbitmq-sends-transient-messages",
    patches: [
      {
        file: "src/backends/rabbitmq/properties.ts",
        text: "persistent: true, mandatory",
        replacement: "persistent: false, mandatory",
      },
    ],
    testFile: "test/backends/rabbitmq/smoke.integration.test.ts",
    testName: /messages are persistent/,
    error: /1 !== 2/,
  },
  {
    name: "kafka-commits-past-unfinished-message",
    patches: [
      {
        file: "src/backends/kafka/window.ts",
        text: "this.#oldest?.record.offset ?? this.reader.position",
        replacement: "this.reader.position",
      },
    ],
    testFile: "test/backends/kafka/smoke.integration.test.ts",
    testName: /the committed offset never passes/,
    error: /0 !== 3/,
  },
  {
    name: "kafka-waits-only-for-the-leader",
    patches: [{ file: "src/backends/kafka/requests.ts", text: "ALL_ACKS = -1", replacement: "ALL_ACKS = 1" }],
    testFile: "test/backends/kafka/smoke.integration.test.ts",
    testName: /all in-sync replicas/,
    error: /1 !== -1/,
  },
  {
    name: "directory-read-ignores-end-of-range",
    patches: [
      {
        file: "src/client/files/node/directory.ts",
        text: "Math.min(READ_BYTES, end - position)",
        replacement: "READ_BYTES",
      },
    ],
    testFile: "test/backends/files/directory.integration.test.ts",
    testName: /writes, reads, lists and deletes objects/,
    error: /'23456789' !== '234'/,
  },
  {
    name: "glusterfs-writes-to-unmounted-volume",
    patches: [
      {
        file: "src/client/files/node/directory.ts",
        text: "if (this.#isVolume) await assertOnGlusterFs(this.name);",
        replacement: "",
      },
    ],
    testFile: "test/backends/files/gluster.integration.test.ts",
    testName: /an unmounted volume is unavailable/,
    error: /Missing expected rejection/,
  },
  {
    name: "hdfs-does-not-sync-blocks",
    patches: [{ file: "src/backends/files/hdfs/storage.ts", text: '"CREATE,SYNC_BLOCK"', replacement: '"CREATE"' }],
    testFile: "test/backends/hdfs/smoke.integration.test.ts",
    testName: /sync its blocks to disk/,
    error: /did not match/,
  },
  {
    name: "hdfs-lists-only-first-page",
    patches: [
      {
        file: "src/backends/files/hdfs/storage.ts",
        text: "page.remainingEntries === 0",
        replacement: "page.remainingEntries >= 0",
      },
    ],
    testFile: "test/backends/hdfs/smoke.integration.test.ts",
    testName: /a listing continues/,
    error: /strictly deep-equal/,
  },
  {
    name: "s3-drops-last-part",
    patches: [
      {
        file: "src/backends/files/s3/upload.ts",
        text: "if (this.#buffer !== undefined) this.#flush(this.#buffer);",
        replacement: "",
      },
    ],
    testFile: "test/backends/s3/s3.integration.test.ts",
    testName: /at or near a multipart boundary/,
    error: /8388609 bytes/,
  },
  {
    name: "two-phase-recovery-aborts-decided-commit",
    patches: [
      {
        file: "src/transactions/coordinator/recovery.ts",
        text: "participants.get(item)?.commit(name",
        replacement: "participants.get(item)?.abort(name",
      },
    ],
    testFile: "test/transactions/smoke.integration.test.ts",
    testName: /^2pc: recovery/,
    error: /strictly deep-equal/,
  },
  {
    name: "three-phase-recovery-ignores-pre-commit",
    patches: [
      {
        file: "src/transactions/protocol/three-phase/run.ts",
        text: 'state === "preCommitted" ? "committed" : "aborted"',
        replacement: '"aborted"',
      },
    ],
    testFile: "test/transactions/smoke.integration.test.ts",
    testName: /^3pc: the databases finish/,
    error: /strictly deep-equal/,
  },
  ...RELATED_TASK_BUGS.map(({ action, link, patch }) => ({
    name: `related-tasks-${action}-ignores-${link}`.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`),
    patches: [patch],
    testFile: "test/jobs/family/rules.slow.test.ts",
    testName: new RegExp(`^${action}, ${link}:`),
    error: /strictly equal|beside the cleanup/,
  })),
];
