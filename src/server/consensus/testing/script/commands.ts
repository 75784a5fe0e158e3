/** The commands that a scenario script can run. */
import type { MemberId } from "../../../../environment.ts";
import type { MembershipChange } from "../../membership.ts";
import type { SimDisk } from "../sim-disk.ts";
import { encodeValue } from "./format.ts";
import type { Filter } from "./network.ts";
import { type Command, Commands, type Slots } from "./patterns.ts";
import { ScriptError } from "./scenario-file.ts";
import type { ScriptedCluster } from "./scripted-cluster.ts";

const parseFilter = (slots: Slots): Filter => ({
  type: slots.has("name") ? slots.text("name") : null,
  from: slots.has("from") ? slots.endpoint("from") : null,
  to: slots.has("to") ? slots.endpoint("to") : null,
});

/** Returns the members listed in the command, or else all other members. */
function peersOf(cluster: ScriptedCluster, slots: Slots): MemberId[] {
  if (slots.has("members")) return slots.members().map((id) => cluster.member(id).id);
  return [...cluster.members.keys()].filter((id) => id !== slots.member());
}

const time: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "wait {duration}",
    description: "Advances time. Periodic messages such as heartbeats are not recorded.",
    detail: "nonPeriodic",
    run: (cluster, slots) => cluster.wait(slots.duration()),
  },
  {
    pattern: "{member} times out",
    description: "Advances time and ticks only this member, until its election timeout expires.",
    run: (cluster, slots) => cluster.timeOut(slots.member()),
  },
  {
    pattern: "elect {member}",
    description: "Lets only this member time out until it is elected. Records only the status changes.",
    detail: "none",
    run: (cluster, slots) => {
      for (let attempts = 0; cluster.engine(slots.member()).status.role !== "leader"; attempts++) {
        if (attempts > 5) throw new ScriptError(`member ${slots.member()} did not win an election`);
        cluster.timeOut(slots.member());
      }
    },
  },
  {
    pattern: "clock of {member} runs at {count} %",
    description: "Sets the member's clock rate, relative to real time.",
    run: (cluster, slots) => cluster.setClockRate(slots.member(), slots.number() / 100),
  },
  {
    pattern: "clock of {member} goes back {duration}",
    description: "Sets the member's clock back, which violates monotonicity.",
    run: (cluster, slots) => {
      cluster.member(slots.member()).offset -= slots.duration();
    },
  },
];

const links: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "isolate {member}",
    description: "Partitions the member from all others, in both directions.",
    run: (cluster, slots) => cutBetween(cluster, slots.member(), peersOf(cluster, slots)),
  },
  {
    pattern: "disconnect {member} from {members}",
    description: "Cuts the links in both directions.",
    run: (cluster, slots) => cutBetween(cluster, slots.member(), peersOf(cluster, slots)),
  },
  {
    pattern: "disconnect {from:member} -> {to:member}",
    description: "Cuts the link in one direction.",
    run: (cluster, slots) => cluster.network.cut(slots.member("from"), slots.member("to")),
  },
  {
    pattern: "reconnect {member} with {members}",
    description: "Restores the links in both directions.",
    run: (cluster, slots) => {
      for (const peer of slots.members()) {
        cluster.network.restore(slots.member(), peer);
        cluster.network.restore(peer, slots.member());
      }
    },
  },
  {
    pattern: "heal",
    description: "Restores all links and cancels every `ignore`.",
    run: ({ network }) => network.heal(),
  },
  {
    pattern: "report link lost {member} -> {peer:member}",
    description: "Reports a link failure to the engine.",
    run: (cluster, slots) => cluster.feed(slots.member(), { type: "linkLost", peer: slots.member("peer") }),
  },
  {
    pattern: "report link up {member} -> {peer:member}",
    description: "Reports to the engine that the link is up.",
    run: (cluster, slots) => cluster.feed(slots.member(), { type: "linkUp", peer: slots.member("peer") }),
  },
];

function cutBetween({ network }: ScriptedCluster, id: MemberId, peers: readonly MemberId[]): void {
  for (const peer of peers) {
    network.cut(id, peer);
    network.cut(peer, id);
  }
}

const messages: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "hold[ {name}] {from:endpoint} -> {to:endpoint}",
    description:
      "Holds all later messages on these links, or only those of one type. `*` matches any member. " +
      "Types are named as in transcripts, including `snapshot`.",
    run: (cluster, slots) => cluster.network.hold(parseFilter(slots)),
  },
  {
    pattern: "ignore {name} {from:endpoint} -> {to:endpoint}",
    description: "Drops all later messages of this type, until `heal`.",
    run: (cluster, slots) => cluster.network.ignore(parseFilter(slots)),
  },
  {
    pattern: "deliver last[ {name}] {from:endpoint} -> {to:endpoint}",
    description: "Delivers the newest matching held message.",
    run: (cluster, slots) => deliver(cluster, parseFilter(slots), -1),
  },
  {
    pattern: "deliver all[ {name}] {from:endpoint} -> {to:endpoint}",
    description: "Delivers all matching held messages, in order.",
    run: (cluster, slots) => {
      for (const packet of cluster.network.find(parseFilter(slots))) cluster.deliver(cluster.network.take(packet));
    },
  },
  {
    pattern: "deliver[ {name}] {from:endpoint} -> {to:endpoint}",
    description: "Delivers the oldest matching held message.",
    run: (cluster, slots) => deliver(cluster, parseFilter(slots), 0),
  },
  {
    pattern: "duplicate[ {name}] {from:endpoint} -> {to:endpoint}",
    description: "Delivers a copy of the oldest matching held message. The original stays held.",
    run: (cluster, slots) => cluster.deliver(oldestHeldPacket(cluster, parseFilter(slots))),
  },
  {
    pattern: "drop all[ {name}] {from:endpoint} -> {to:endpoint}",
    description: "Drops all matching held messages.",
    run: ({ network }, slots) => {
      for (const packet of network.find(parseFilter(slots))) network.take(packet).onDropped();
    },
  },
  {
    pattern: "drop[ {name}] {from:endpoint} -> {to:endpoint}",
    description: "Drops the oldest matching held message.",
    run: (cluster, slots) => cluster.network.take(oldestHeldPacket(cluster, parseFilter(slots))).onDropped(),
  },
  {
    pattern: "stop holding",
    description: "Cancels every `hold` of messages. Messages that are already held stay held.",
    run: ({ network }) => network.stopHoldingAll(),
  },
  {
    pattern: "stop holding[ {name}] {from:endpoint} -> {to:endpoint}",
    description: "Cancels the `hold` with the same filter.",
    run: ({ network }, slots) => network.stopHolding(parseFilter(slots)),
  },
];

function oldestHeldPacket(
  { network }: ScriptedCluster,
  packetFilter: Filter,
): ReturnType<ScriptedCluster["network"]["take"]> {
  return network.find(packetFilter)[0] as ReturnType<ScriptedCluster["network"]["take"]>;
}

/** Delivers the matching held packet at `position`: 0 is the oldest and -1 the newest. */
function deliver(cluster: ScriptedCluster, packetFilter: Filter, position: number): void {
  const packet = cluster.network.find(packetFilter).at(position);
  if (packet !== undefined) cluster.deliver(cluster.network.take(packet));
}

const disks: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "hold disk of {member}",
    description: "Keeps the member's writes in flight.",
    run: (cluster, slots) => {
      cluster.member(slots.member()).diskDelayMs = Number.POSITIVE_INFINITY;
    },
  },
  {
    pattern: "release disk of {member}",
    description: "Completes the in-flight writes and stops holding new ones.",
    run: (cluster, slots) => {
      cluster.member(slots.member()).diskDelayMs = 0;
      cluster.sync(slots.member());
    },
  },
  {
    pattern: "finish {count} write(s) of {member}",
    description: "Makes the oldest in-flight writes durable.",
    run: (cluster, slots) => cluster.sync(slots.member(), slots.number()),
  },
  {
    pattern: "wipe disk of {member}",
    description: "Erases the disk of a stopped member.",
    run: (cluster, slots) =>
      cluster.damageDisk(slots.member(), (disk) => Object.assign(disk, { state: null, snapshot: null, entries: [] })),
  },
  {
    pattern: "roll disk of {member} back to {count}",
    description:
      "Removes the entries after this index from a stopped member's disk. Its storage does not detect the loss.",
    run: (cluster, slots) => cluster.damageDisk(slots.member(), (disk) => truncateAfter(disk, slots.number())),
  },
  {
    pattern: "damage disk of {member} after {count}",
    description: "Removes the entries after this index from a stopped member's disk. Its storage detects the loss.",
    run: (cluster, slots) =>
      cluster.damageDisk(slots.member(), (disk) => {
        truncateAfter(disk, slots.number());
        disk.untrusted = true;
      }),
  },
];

function truncateAfter(disk: SimDisk, lastIndex: number): void {
  disk.entries = disk.entries.filter(({ index }) => index <= lastIndex);
}

const processes: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "crash {member}[ keeping {count} write(s)]",
    description:
      "Kills the process. Only the given number of in-flight writes (default 0) reach the disk, oldest first.",
    run: (cluster, slots) => cluster.crash(slots.member(), slots.has("count") ? slots.number() : 0),
  },
  {
    pattern: "start {member}",
    description: "Starts a stopped member from its disk.",
    run: (cluster, slots) => cluster.start(slots.member()),
  },
  {
    pattern: "restart {member}",
    description: "Crashes the member, losing its in-flight writes, and starts it.",
    run: (cluster, slots) => {
      cluster.crash(slots.member());
      cluster.start(slots.member());
    },
  },
  {
    pattern: "pause {member}",
    description: "Suspends the process, like SIGSTOP. Its inputs are queued.",
    run: (cluster, slots) => cluster.pause(slots.member()),
  },
  {
    pattern: "resume {member}",
    description: "Resumes the process and delivers the queued inputs.",
    run: (cluster, slots) => cluster.resume(slots.member()),
  },
  {
    pattern: "hold applying on {member}",
    description: "Pauses the state machine: entries are committed but not applied.",
    run: (cluster, slots) => cluster.holdApplying(slots.member()),
  },
  {
    pattern: "release applying on {member}",
    description: "Resumes the state machine.",
    run: (cluster, slots) => cluster.releaseApplying(slots.member()),
  },
  {
    pattern: "take a snapshot on {member}[ keeping {count} entries]",
    description:
      "Snapshots the applied state and compacts the log, keeping the given number of applied entries (default 0).",
    run: (cluster, slots) => cluster.takeSnapshot(slots.member(), slots.has("count") ? slots.number() : 0),
  },
];

const clients: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "propose {names} on {member}[ in epoch {count}]",
    description: "Proposes the values in order. The epoch defaults to the member's current one.",
    run: (cluster, slots) => {
      const epoch = slots.has("count") ? slots.number() : undefined;
      for (const name of slots.names()) propose(cluster, slots.member(), name, encodeValue(name), epoch);
    },
  },
  {
    pattern: "propose {count} entries {name} on {member}[ of {size:count} bytes each]",
    description: "Proposes numbered values: e1, e2, ... for the name e.",
    run: (cluster, slots) => {
      const size = slots.has("size") ? slots.number("size") : 0;
      for (let i = 1; i <= slots.number(); i++) {
        const name = `${slots.text("name")}${i}`;
        propose(cluster, slots.member(), name, encodeValue(name, size));
      }
    },
  },
  {
    pattern: "read {name} on {member}",
    description: "Starts a linearizable read of the last value written.",
    run: (cluster, slots) => {
      const id = cluster.clients.begin(slots.text("name"), cluster.engine(slots.member()).status.id);
      cluster.feed(slots.member(), { type: "read", id });
    },
  },
  {
    pattern: "reconfigure {member}: {text}",
    description: "Proposes one membership change, such as `add voter 4, add learner 5, promote 5, demote 2, remove 3`.",
    run: (cluster, slots) => {
      const id = cluster.clients.beginUnnamed("the change", slots.member());
      const change = parseChange(slots.text("text"));
      cluster.feed(slots.member(), { type: "reconfigure", id, change, context: new Uint8Array(0) });
    },
  },
  {
    pattern: "transfer from {member}[ to {to:member}]",
    description: "Transfers leadership. By default the leader selects the target.",
    run: (cluster, slots) => {
      const id = cluster.clients.beginUnnamed("the transfer", slots.member());
      cluster.feed(slots.member(), { type: "transfer", id, to: slots.has("to") ? slots.member("to") : 0n });
    },
  },
];

function propose(cluster: ScriptedCluster, member: MemberId, name: string, data: Uint8Array, inEpoch?: number): void {
  const { epoch } = cluster.engine(member).status;
  const id = cluster.clients.begin(name, member);
  cluster.feed(member, { type: "propose", id, epoch: inEpoch ?? epoch, data });
}

function parseChange(text: string): MembershipChange {
  const set: { id: MemberId; role: "voter" | "learner" }[] = [];
  const remove: MemberId[] = [];
  for (const item of text.split(", ")) {
    const match = /^(?<action>add voter|add learner|promote|demote|remove) (?<id>[1-9]\d*)$/.exec(item);
    if (match?.groups === undefined)
      throw new ScriptError(`"${item}" is not a membership change; examples: add voter 4, promote 4, remove 3`);
    const { action, id = "" } = match.groups;
    if (action === "remove") remove.push(BigInt(id));
    else set.push({ id: BigInt(id), role: action === "add voter" || action === "promote" ? "voter" : "learner" });
  }
  return { set, remove };
}

export const sections: readonly { readonly title: string; readonly commands: readonly Command<ScriptedCluster>[] }[] = [
  { title: "Time", commands: time },
  { title: "Links", commands: links },
  { title: "Messages", commands: messages },
  { title: "Disks", commands: disks },
  { title: "Processes", commands: processes },
  { title: "Clients", commands: clients },
];

export const commands: Commands<ScriptedCluster> = new Commands(sections.flatMap((section) => section.commands));
