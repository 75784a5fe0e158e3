/** Where effects are carried out: sending, applying, answering, snapshots on their way. */
import type { Mutant } from "../mutant.ts";

const proposer = "src/server/replica/proposer.ts";
const proposals = "src/server/replica/proposals.ts";

export const replica: readonly Mutant[] = [
  {
    name: "sent-one-write-early",
    module: "replica",
    description: "A message that promises something leaves when the write before the one it needs is on the disk.",
    source: "etcd-io/raft rawnode.go (messages after Ready is persisted); lni/dragonboat engine.go ordering",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: "src/server/replica/outbox.ts",
        text: "      if (message.after <= this.#durable) this.#send(message);",
        replacement: "      if (message.after - 1 <= this.#durable) this.#send(message);",
      },
    ],
  },
  {
    name: "forward-taken-twice",
    module: "replica",
    description:
      "A leader does not know which forwarded batches it has logged: one that is sent again is applied twice.",
    source: "Raft thesis §6.3; Jepsen Redis-Raft (2020), duplicated requests",
    engine: "any",
    profile: "broken links",
    patches: [
      {
        file: proposals,
        text: "    if (last !== undefined && last.boot === boot && sequence <= last.sequence) return false;",
        replacement: "    if (last !== undefined && last.boot === boot && sequence < 0) return false;",
      },
    ],
  },
  {
    name: "forward-of-new-boot-refused",
    module: "replica",
    description: "A restarted member counts from one again and is taken for old: its clients' writes all time out.",
    source: "Raft thesis §6.3 (session ids); omnipaxos#67 (session numbers)",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: proposals,
        text: "    if (last !== undefined && last.boot === boot && sequence <= last.sequence) return false;",
        replacement: "    if (last !== undefined && sequence <= last.sequence) return false;",
      },
    ],
  },
  {
    name: "batch-of-former-life-answers",
    module: "replica",
    description:
      "A batch of this member's life before the restart answers a new call: it is told of a result that is not its own.",
    source: "Raft thesis §6.3; etcd-io/etcd pkg/idutil (ids differ between two lives)",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: proposer,
        text: "    return proposer === this.#self && boot === this.#boot;",
        replacement: "    return proposer === this.#self && boot > 0;",
      },
    ],
  },
  {
    name: "proposed-again-too-soon",
    module: "replica",
    description:
      "A change of leader sends all that is in flight again, although the old entry may still be committed: twice.",
    source: "etcd-io/raft drops of proposals on leader change; Jepsen etcd 3.4.3 (duplicated transactions on retry)",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: proposer,
        text: "  statusChanged({ role }: Status): void {\n    this.#notBefore = 0;",
        replacement:
          "  statusChanged({ role, epoch }: Status): void {\n    this.#proposals.epochApplied(epoch);\n    this.#notBefore = 0;",
      },
    ],
  },
  {
    name: "proposals-outlive-snapshot",
    module: "replica",
    description:
      "What was in flight when a snapshot replaced the state, which may hold its effect, is proposed once more.",
    source: "Raft thesis §6.3 (sessions are part of the snapshot); etcd-io/etcd#13766",
    engine: "any",
    profile: "late members",
    patches: [
      {
        file: "src/server/replica/applier-events.ts",
        text: "      proposer.outcomeLost(replica.keyspace.revision);\n",
        replacement: "",
      },
    ],
  },
  {
    name: "unknown-outcome-refused",
    module: "replica",
    description: "A write in flight when the leader is lost is answered as one that had no effect; then it is applied.",
    source: "Jepsen, definite and indefinite errors (etcd 3.4.3, Redis-Raft)",
    engine: "any",
    profile: "impatient members",
    patches: [
      {
        file: proposals,
        text: '        if (checkOverdue(pending)) this.#complete(pending, { type: "error", revision, error: timeout });',
        replacement:
          "        const error = hasLeader ? etcdErrors.tooManyRequests() : etcdErrors.noLeader();\n" +
          '        if (checkOverdue(pending)) this.#complete(pending, { type: "error", revision, error });',
      },
    ],
  },
  {
    name: "read-before-applied",
    module: "replica",
    description: "A read is answered when its index is known, before this member has applied everything up to it.",
    source: "etcd-io/etcd#3879; Raft thesis §6.4 step 4",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: "src/server/replica/reads.ts",
        text: "    if (index <= applied) {",
        replacement: "    if (index <= applied || index > 0) {",
      },
    ],
  },
  {
    name: "snapshot-frozen-late",
    module: "replica",
    description:
      "A snapshot holds more than its index says: after a restart from it, entries are applied a second time.",
    source: "etcd-io/etcd#13766 and PR#13854 (applied index and state in one write)",
    engine: "any",
    profile: "late members",
    patches: [
      {
        file: "src/server/replica/snapshots.ts",
        text: "    this.#taker.take(meta, freeze());",
        replacement: "    this.#options.environment.clock.after(5, () => this.#taker.take(meta, freeze()));",
      },
    ],
  },
  {
    name: "snapshot-chunk-anywhere",
    module: "replica",
    description: "A chunk of a snapshot is appended wherever it belongs: one that comes twice shifts all that follow.",
    source: "Raft paper §7, InstallSnapshot step 3 (offset); dqlite test_snapshot.c",
    engine: "any",
    profile: "broken transfers",
    patches: [
      {
        file: "src/server/replica/snapshot-receiver.ts",
        text: "    if (chunk.offset !== incoming.expectedOffset || chunk.offset + chunk.content.length > chunk.size) {",
        replacement: "    if (incoming.expectedOffset + chunk.content.length > chunk.size) {",
      },
    ],
  },
  {
    name: "two-snapshots-in-one",
    module: "replica",
    description: "Chunks of a newer snapshot are appended to the older one under way: a file made of two states.",
    source: "etcd-io/etcd#18055, #20657 (two snapshots in quick succession)",
    engine: "any",
    profile: "broken transfers",
    patches: [
      {
        file: "src/server/replica/snapshot-receiver.ts",
        text: "  return a.index === b.index && a.epoch === b.epoch;",
        replacement: "  return a.epoch === b.epoch && a.index > 0 && b.index > 0;",
      },
    ],
  },
  {
    name: "results-shifted-by-error",
    module: "replica",
    description:
      "A command that fails leaves no result in its batch: the callers behind it get their neighbours' results.",
    source: "Jepsen Redis-Raft (2020), answers to other requests",
    engine: "any",
    profile: "leaders that fall",
    patches: [
      {
        file: "src/server/replica/applier.ts",
        text: "        this.#events.batchApplied(batchId, results);",
        replacement: '        this.#events.batchApplied(batchId, results.filter(({ type }) => type !== "error"));',
      },
    ],
  },
];
