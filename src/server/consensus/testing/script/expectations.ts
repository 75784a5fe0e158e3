/** The `expect` statements, which let a script assert on the cluster's state in addition to its recorded output. */
import type { MemberId } from "../../../../environment.ts";
import { describeMembership } from "../../membership.ts";
import { formatEntry, formatPosition } from "./format.ts";
import { type Command, Commands, type Slots } from "./patterns.ts";
import type { ScriptedCluster } from "./scripted-cluster.ts";

/** Thrown when an `expect` statement does not hold. */
export class ExpectationFailed extends Error {
  override readonly name = "ExpectationFailed";
}

/** Compares the values as strings. The failure message includes the actual value and the status of every member. */
function expectEqual(cluster: ScriptedCluster, actual: unknown, expected: unknown, description: string): void {
  if (String(actual) === String(expected)) return;
  const statuses = [...cluster.statuses()]
    .map(([id, { text, members }]) => `    ${id}: ${text}, ${members}`)
    .join("\n");
  throw new ExpectationFailed(`${description}: got ${String(actual)}, expected ${String(expected)}\n${statuses}`);
}

const leaders = (cluster: ScriptedCluster): MemberId[] =>
  [...cluster.members.values()].filter(({ engine }) => engine?.status.role === "leader").map(({ id }) => id);

const peerProgress = (cluster: ScriptedCluster, slots: Slots) => {
  const progress = cluster.engine(slots.member()).status.peers.get(slots.member("peer"));
  if (progress === undefined)
    throw new ExpectationFailed(`member ${slots.member()} does not track the progress of ${slots.member("peer")}`);
  return progress;
};

function formatLog(cluster: ScriptedCluster, id: MemberId): string {
  const engine = cluster.engine(id);
  const { firstIndex, lastIndex } = engine.status;
  const parts: string[] = firstIndex > 1 ? [`snapshot to ${firstIndex - 1}`] : [];
  for (let index = firstIndex; index <= lastIndex; index++) {
    const entry = engine.entryAt(index);
    if (entry !== null) parts.push(formatEntry(entry));
  }
  return parts.join(", ");
}

function hasState(cluster: ScriptedCluster, slots: Slots): boolean {
  const { role, untrusted, diskStalled } = cluster.engine(slots.member()).status;
  const states = [`a ${role}`, untrusted && "untrusted", diskStalled && "stalled"];
  return states.includes(slots.text("text"));
}

function expectCommittedInEpoch(cluster: ScriptedCluster, id: MemberId, expected: boolean): void {
  expectEqual(cluster, cluster.engine(id).status.settled, expected, `whether ${id} has committed in its epoch`);
}

const leadership: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "{member} leads[ epoch {count}]",
    description: "The member is a leader, optionally in the given epoch.",
    run: (cluster, slots) => {
      const { role, epoch } = cluster.engine(slots.member()).status;
      expectEqual(cluster, role, "leader", `the role of ${slots.member()}`);
      if (slots.has("count")) expectEqual(cluster, epoch, slots.number(), `the epoch of ${slots.member()}`);
    },
  },
  {
    pattern: "only {member} leads",
    description: "No other member considers itself leader.",
    run: (cluster, slots) => expectEqual(cluster, leaders(cluster), [slots.member()], "the list of leaders"),
  },
  {
    pattern: "no leader",
    description: "No member considers itself leader.",
    run: (cluster) => expectEqual(cluster, leaders(cluster), "", "the list of leaders"),
  },
  {
    pattern: "{member} does not lead",
    description: "The member has another role or is down.",
    run: (cluster, slots) =>
      expectEqual(cluster, leaders(cluster).includes(slots.member()), false, `whether ${slots.member()} is a leader`),
  },
  {
    pattern: "{member} follows {leader:member}",
    description: "The member considers the other one its leader.",
    run: (cluster, slots) =>
      expectEqual(
        cluster,
        cluster.engine(slots.member()).status.leader,
        slots.member("leader"),
        `${slots.member()}'s leader`,
      ),
  },
  {
    pattern: "{member} is in epoch {count}",
    description: "The member's current epoch, in any role.",
    run: (cluster, slots) =>
      expectEqual(
        cluster,
        cluster.engine(slots.member()).status.epoch,
        slots.number(),
        `the epoch of ${slots.member()}`,
      ),
  },
  {
    pattern: "{member} has committed in its epoch",
    description: "The member is a leader and has committed an entry of its own epoch.",
    run: (cluster, slots) => expectCommittedInEpoch(cluster, slots.member(), true),
  },
  {
    pattern: "{member} has not committed in its epoch",
    description: "The negation of the previous expectation.",
    run: (cluster, slots) => expectCommittedInEpoch(cluster, slots.member(), false),
  },
  {
    pattern: "{member} is not {text}",
    description: "The negation of the next expectation.",
    run: (cluster, slots) =>
      expectEqual(cluster, hasState(cluster, slots), false, `whether ${slots.member()} is ${slots.text("text")}`),
  },
  {
    pattern: "{member} is {text}",
    description: "One of `a follower`, `a preCandidate`, `a candidate`, `untrusted` or `stalled`.",
    run: (cluster, slots) =>
      expectEqual(cluster, hasState(cluster, slots), true, `whether ${slots.member()} is ${slots.text("text")}`),
  },
  {
    pattern: "{member} transfers to {to:member}",
    description: "A leadership transfer to this target is in progress.",
    run: (cluster, slots) => {
      const { transferee } = cluster.engine(slots.member()).status;
      expectEqual(cluster, transferee, slots.member("to"), `the target of ${slots.member()}'s transfer`);
    },
  },
  {
    pattern: "{member} has no pending transfer",
    description: "No leadership transfer is in progress.",
    run: (cluster, slots) => {
      const { transferee } = cluster.engine(slots.member()).status;
      expectEqual(cluster, transferee, 0n, `the target of ${slots.member()}'s transfer`);
    },
  },
];

const requests: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "{names} committed",
    description: "The proposals are committed.",
    run: (cluster, slots) => {
      for (const name of slots.names())
        expectEqual(cluster, cluster.clients.outcomeOf(name), "committed", `the outcome of ${name}`);
    },
  },
  {
    pattern: "{names} pending",
    description: "No entry is committed at their indexes yet, so their outcome is undecided.",
    run: (cluster, slots) => {
      for (const name of slots.names())
        expectEqual(cluster, cluster.clients.outcomeOf(name), "pending", `the outcome of ${name}`);
    },
  },
  {
    pattern: "{names} lost",
    description: "Other entries are committed at their indexes.",
    run: (cluster, slots) => {
      for (const name of slots.names())
        expectEqual(cluster, cluster.clients.outcomeOf(name), "lost", `the outcome of ${name}`);
    },
  },
  {
    pattern: "refused: {text}",
    description: "The most recent request was refused for this reason.",
    run: (cluster, slots) => {
      const { refusal, name } = cluster.clients.last;
      expectEqual(cluster, refusal ?? "not refused", slots.text("text"), name);
    },
  },
  {
    pattern: "accepted",
    description: "The most recent proposal or membership change was appended to the log.",
    run: (cluster) => {
      const { position, refusal, name } = cluster.clients.last;
      expectEqual(cluster, position === null ? `refused: ${refusal}` : "accepted", "accepted", name);
    },
  },
  {
    pattern: "{name} returns {value:name}",
    description: "The read returned this value, or `nothing` if no value was written.",
    run: (cluster, slots) =>
      expectEqual(cluster, cluster.clients.byName(slots.text("name")).result, slots.text("value"), "the read result"),
  },
  {
    pattern: "{name} is blocked",
    description: "The read has neither returned nor been refused.",
    run: (cluster, slots) => {
      const { result, refusal } = cluster.clients.byName(slots.text("name"));
      expectEqual(cluster, result ?? refusal, null, `the result of ${slots.text("name")}`);
    },
  },
  {
    pattern: "{name} refused: {text}",
    description: "The read or proposal was refused for this reason.",
    run: (cluster, slots) =>
      expectEqual(cluster, cluster.clients.byName(slots.text("name")).refusal, slots.text("text"), slots.text("name")),
  },
];

const logs: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "commit {count} on {member}",
    description: "The member's commit index.",
    run: (cluster, slots) =>
      expectEqual(
        cluster,
        cluster.engine(slots.member()).status.commit,
        slots.number(),
        `the commit index of ${slots.member()}`,
      ),
  },
  {
    pattern: "log of {member}: {text}",
    description: "All entries, such as `1/1 voters 1,2,3, 2/2 no-op, 2/3 x`.",
    run: (cluster, slots) =>
      expectEqual(cluster, formatLog(cluster, slots.member()), slots.text("text"), `the log of ${slots.member()}`),
  },
  {
    pattern: "log of {member} ends {text}",
    description: "The position of the last entry, such as `2/3`.",
    run: (cluster, slots) => {
      const engine = cluster.engine(slots.member());
      const last = engine.entryAt(engine.status.lastIndex);
      expectEqual(
        cluster,
        last === null ? "unknown" : formatPosition(last),
        slots.text("text"),
        `the end of ${slots.member()}'s log`,
      );
    },
  },
  {
    pattern: "log of {member} begins at {count}",
    description: "The first index that is still in memory.",
    run: (cluster, slots) =>
      expectEqual(
        cluster,
        cluster.engine(slots.member()).status.firstIndex,
        slots.number(),
        `the first index of ${slots.member()}'s log`,
      ),
  },
  {
    pattern: "durable up to {count} on {member}",
    description: "The last index that the member knows to be durable.",
    run: (cluster, slots) =>
      expectEqual(
        cluster,
        cluster.engine(slots.member()).status.durableIndex,
        slots.number(),
        `the durable index of ${slots.member()}`,
      ),
  },
  {
    pattern: "members on {member}: {text}",
    description: "The member's current membership, such as `voters 1,2,3 outgoing 4 learners 5`.",
    run: (cluster, slots) => {
      const { membership } = cluster.engine(slots.member()).status;
      expectEqual(cluster, describeMembership(membership), slots.text("text"), `the membership on ${slots.member()}`);
    },
  },
  {
    pattern: "{member} tracks {peer:member} at match {count}",
    description: "The leader's match index for the peer.",
    run: (cluster, slots) =>
      expectEqual(cluster, peerProgress(cluster, slots).match, slots.number(), "the peer's match index"),
  },
  {
    pattern: "{member} tracks {peer:member} in state {name}",
    description: "The leader's progress state for the peer: `probe`, `replicate` or `snapshot`.",
    run: (cluster, slots) =>
      expectEqual(cluster, peerProgress(cluster, slots).state, slots.text("name"), "the peer's progress state"),
  },
  {
    pattern: "{member} detects data loss on {peer:member}",
    description: "The leader has detected that the peer lost acknowledged entries.",
    run: (cluster, slots) =>
      expectEqual(cluster, peerProgress(cluster, slots).lostData, true, "the peer's lostData flag"),
  },
  {
    pattern: "converged",
    description: "Every running member that has joined has applied all committed entries.",
    run: (cluster) => {
      for (const member of cluster.members.values()) {
        if ((member.engine?.status.lastIndex ?? 0) === 0) continue;
        expectEqual(cluster, member.applied, cluster.clients.committed.length, `the applied index of ${member.id}`);
      }
    },
  },
];

export const expectationSections: readonly {
  readonly title: string;
  readonly commands: readonly Command<ScriptedCluster>[];
}[] = [
  { title: "Leadership", commands: leadership },
  { title: "Request outcomes", commands: requests },
  { title: "Logs", commands: logs },
];

export const expectations: Commands<ScriptedCluster> = new Commands(
  expectationSections.flatMap((section) => section.commands),
);
