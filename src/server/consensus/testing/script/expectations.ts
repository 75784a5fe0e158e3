/** The `expect` statements that a script can assert in addition to its recorded output. */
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
  throw new ExpectationFailed(`${description} is ${String(actual)}, expected ${String(expected)}\n${statuses}`);
}

const leaders = (cluster: ScriptedCluster): MemberId[] =>
  [...cluster.members.values()].filter(({ engine }) => engine?.status.role === "leader").map(({ id }) => id);

const peer = (cluster: ScriptedCluster, slots: Slots) => {
  const progress = cluster.engine(slots.member()).status.peers.get(slots.member("peer"));
  if (progress === undefined)
    throw new ExpectationFailed(`member ${slots.member()} does not track the progress of ${slots.member("peer")}`);
  return progress;
};

function logOf(cluster: ScriptedCluster, id: MemberId): string {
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
  const { role, settled, untrusted, diskStalled } = cluster.engine(slots.member()).status;
  const states = [`a ${role}`, settled && "settled", untrusted && "untrusted", diskStalled && "stalled"];
  return states.includes(slots.text("text"));
}

const leadership: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "{member} leads[ epoch {count}]",
    description: "It is a leader, in this epoch.",
    run: (cluster, slots) => {
      const { role, epoch } = cluster.engine(slots.member()).status;
      expectEqual(cluster, role, "leader", `the role of ${slots.member()}`);
      if (slots.has("count")) expectEqual(cluster, epoch, slots.number(), `the epoch of ${slots.member()}`);
    },
  },
  {
    pattern: "only {member} leads",
    description: "Nobody else believes to.",
    run: (cluster, slots) => expectEqual(cluster, leaders(cluster), [slots.member()], "the list of leaders"),
  },
  {
    pattern: "nobody leads",
    description: "Nobody believes to.",
    run: (cluster) => expectEqual(cluster, leaders(cluster), "", "the list of leaders"),
  },
  {
    pattern: "{member} does not lead",
    description: "Another role than leader, or down.",
    run: (cluster, slots) =>
      expectEqual(cluster, leaders(cluster).includes(slots.member()), false, `${slots.member()} leading`),
  },
  {
    pattern: "{member} follows {leader:member}",
    description: "It believes that this one leads.",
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
    description: "Whatever its role.",
    run: (cluster, slots) =>
      expectEqual(
        cluster,
        cluster.engine(slots.member()).status.epoch,
        slots.number(),
        `the epoch of ${slots.member()}`,
      ),
  },
  {
    pattern: "{member} is not {text}",
    description: "See the next one.",
    run: (cluster, slots) =>
      expectEqual(cluster, hasState(cluster, slots), false, `${slots.member()} being ${slots.text("text")}`),
  },
  {
    pattern: "{member} is {text}",
    description: "`a follower`, `a preCandidate`, `a candidate`; `settled`, `untrusted`, `stalled`.",
    run: (cluster, slots) =>
      expectEqual(cluster, hasState(cluster, slots), true, `${slots.member()} being ${slots.text("text")}`),
  },
  {
    pattern: "{member} hands over to {to:member}",
    description: "A transfer is under way.",
    run: (cluster, slots) => {
      const { transferee } = cluster.engine(slots.member()).status;
      expectEqual(cluster, transferee, slots.member("to"), `the target of ${slots.member()}'s transfer`);
    },
  },
  {
    pattern: "{member} hands over to nobody",
    description: "No transfer is under way.",
    run: (cluster, slots) => {
      const { transferee } = cluster.engine(slots.member()).status;
      expectEqual(cluster, transferee, 0n, `the target of ${slots.member()}'s transfer`);
    },
  },
];

const calls: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "{names} committed",
    description: "These proposals took effect.",
    run: (cluster, slots) => {
      for (const name of slots.names())
        expectEqual(cluster, cluster.clients.outcomeOf(name), "committed", `the outcome of ${name}`);
    },
  },
  {
    pattern: "{names} open",
    description: "Nothing is committed in their place: they may take effect, or never.",
    run: (cluster, slots) => {
      for (const name of slots.names())
        expectEqual(cluster, cluster.clients.outcomeOf(name), "open", `the outcome of ${name}`);
    },
  },
  {
    pattern: "{names} lost",
    description: "Something else is committed in their place.",
    run: (cluster, slots) => {
      for (const name of slots.names())
        expectEqual(cluster, cluster.clients.outcomeOf(name), "lost", `the outcome of ${name}`);
    },
  },
  {
    pattern: "refused: {text}",
    description: "The last thing that was asked for, for this reason.",
    run: (cluster, slots) => {
      const { refused, name } = cluster.clients.last;
      expectEqual(cluster, refused ?? "not refused", slots.text("text"), name);
    },
  },
  {
    pattern: "taken",
    description: "The last proposal or change has got a place in the log.",
    run: (cluster) => {
      const { position, refused, name } = cluster.clients.last;
      expectEqual(cluster, position === null ? `refused: ${refused}` : "taken", "taken", name);
    },
  },
  {
    pattern: "{name} answers {value:name}",
    description: "The read was answered with this value; `nothing` if none was put.",
    run: (cluster, slots) =>
      expectEqual(cluster, cluster.clients.byName(slots.text("name")).result, slots.text("value"), "the read result"),
  },
  {
    pattern: "{name} waits",
    description: "The read is neither answered nor refused.",
    run: (cluster, slots) => {
      const { result, refused } = cluster.clients.byName(slots.text("name"));
      expectEqual(cluster, result ?? refused, null, `the result of ${slots.text("name")}`);
    },
  },
  {
    pattern: "{name} refused: {text}",
    description: "The read or the proposal, for this reason.",
    run: (cluster, slots) =>
      expectEqual(cluster, cluster.clients.byName(slots.text("name")).refused, slots.text("text"), slots.text("name")),
  },
];

const logs: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "commit {count} on {member}",
    description: "Its commit index.",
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
    description: "All its entries: `1/1 voters 1,2,3, 2/2 no-op, 2/3 x`.",
    run: (cluster, slots) =>
      expectEqual(cluster, logOf(cluster, slots.member()), slots.text("text"), `the log of ${slots.member()}`),
  },
  {
    pattern: "log of {member} ends {text}",
    description: "Its last entry: `2/3`.",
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
    description: "The last of its entries that it knows to be on its disk.",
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
    description: "Who takes part, as this member sees it: `voters 1,2,3 outgoing 4 learners 5`.",
    run: (cluster, slots) => {
      const { membership } = cluster.engine(slots.member()).status;
      expectEqual(cluster, describeMembership(membership), slots.text("text"), `the membership on ${slots.member()}`);
    },
  },
  {
    pattern: "{member} knows {peer:member} at {count}",
    description: "Up to there the leader knows its peer to hold its log durably.",
    run: (cluster, slots) => expectEqual(cluster, peer(cluster, slots).match, slots.number(), "the peer's match index"),
  },
  {
    pattern: "{member} keeps {peer:member} in {name}",
    description: "How the leader sends to its peer: `probe`, `replicate`, `snapshot`.",
    run: (cluster, slots) =>
      expectEqual(cluster, peer(cluster, slots).state, slots.text("name"), "the peer's progress state"),
  },
  {
    pattern: "{member} misses data of {peer:member}",
    description: "The leader noticed that the peer came back with less than it had acknowledged.",
    run: (cluster, slots) => expectEqual(cluster, peer(cluster, slots).lostData, true, "the peer's lostData flag"),
  },
  {
    pattern: "all agree",
    description: "Every running member that has joined has applied everything that was committed anywhere.",
    run: (cluster) => {
      for (const member of cluster.members.values()) {
        if ((member.engine?.status.lastIndex ?? 0) === 0) continue;
        expectEqual(cluster, member.applied, cluster.clients.committed.length, `applied on ${member.id}`);
      }
    },
  },
];

export const expectationSections: readonly {
  readonly title: string;
  readonly commands: readonly Command<ScriptedCluster>[];
}[] = [
  { title: "Who leads", commands: leadership },
  { title: "What became of calls", commands: calls },
  { title: "Logs", commands: logs },
];

export const expectations: Commands<ScriptedCluster> = new Commands(
  expectationSections.flatMap((section) => section.commands),
);
