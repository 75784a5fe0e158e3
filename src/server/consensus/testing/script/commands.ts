/** The commands that a scenario script can run. */
import type { MemberId } from "../../../../environment.ts";
import type { MembershipChange } from "../../membership.ts";
import type { SimDisk } from "../sim-disk.ts";
import { encodeValue } from "./format.ts";
import type { Filter } from "./network.ts";
import { type Command, Commands, type Slots } from "./patterns.ts";
import { ScriptError } from "./scenario-file.ts";
import type { ScriptedCluster } from "./scripted-cluster.ts";

const filter = (slots: Slots): Filter => ({
  type: slots.has("name") ? slots.text("name") : null,
  from: slots.has("from") ? slots.end("from") : null,
  to: slots.has("to") ? slots.end("to") : null,
});

/** Returns the members listed in the command, or else all other members. */
function peersOf(cluster: ScriptedCluster, slots: Slots): MemberId[] {
  if (slots.has("members")) return slots.members().map((id) => cluster.member(id).id);
  return [...cluster.members.keys()].filter((id) => id !== slots.member());
}

const time: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "wait {span}",
    description: "Time passes. What goes back and forth all the time is not recorded.",
    detail: "news",
    run: (cluster, slots) => cluster.wait(slots.span()),
  },
  {
    pattern: "{member} times out",
    description: "Time passes, and only this member's process gets to notice, until it acts: its election is due.",
    run: (cluster, slots) => cluster.timeOut(slots.member()),
  },
  {
    pattern: "elect {member}",
    description: "Lets this member, and nobody else, time out until it leads. Recorded is only how all stand then.",
    detail: "nothing",
    run: (cluster, slots) => {
      for (let tries = 0; cluster.engine(slots.member()).status.role !== "leader"; tries++) {
        if (tries > 5) throw new ScriptError(`member ${slots.member()} did not win an election`);
        cluster.timeOut(slots.member());
      }
    },
  },
  {
    pattern: "clock of {member} runs at {count} %",
    description: "Of true time, from now on.",
    run: (cluster, slots) => cluster.setClockRate(slots.member(), slots.number() / 100),
  },
  {
    pattern: "clock of {member} goes back {span}",
    description: "As no monotonic clock may.",
    run: (cluster, slots) => {
      cluster.member(slots.member()).offset -= slots.span();
    },
  },
];

const links: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "cut {member} off",
    description: "From everybody, both ways.",
    run: (cluster, slots) => cutBetween(cluster, slots.member(), peersOf(cluster, slots)),
  },
  {
    pattern: "cut {member} from {members}",
    description: "Both ways.",
    run: (cluster, slots) => cutBetween(cluster, slots.member(), peersOf(cluster, slots)),
  },
  {
    pattern: "cut {from:member} -> {to:member}",
    description: "This way only.",
    run: (cluster, slots) => cluster.network.cut(slots.member("from"), slots.member("to")),
  },
  {
    pattern: "mend {member} with {members}",
    description: "Both ways.",
    run: (cluster, slots) => {
      for (const peer of slots.members()) {
        cluster.network.restore(slots.member(), peer);
        cluster.network.restore(peer, slots.member());
      }
    },
  },
  { pattern: "heal", description: "Mends all cuts, and loses nothing any more.", run: ({ network }) => network.heal() },
  {
    pattern: "{member} loses its link to {peer:member}",
    description: "The engine is told so.",
    run: (cluster, slots) => cluster.feed(slots.member(), { type: "linkLost", peer: slots.member("peer") }),
  },
  {
    pattern: "{member} gets its link to {peer:member} back",
    description: "The engine is told so.",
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
    pattern: "hold[ {name}] {from:end} -> {to:end}",
    description:
      "Keeps messages of this type, or all, on these links from now on. `*` is everybody. Types are as transcripts say; `snapshot` is one.",
    run: (cluster, slots) => cluster.network.hold(filter(slots)),
  },
  {
    pattern: "lose {name} {from:end} -> {to:end}",
    description: "Loses messages of this type, until `heal`.",
    run: (cluster, slots) => cluster.network.lose(filter(slots)),
  },
  {
    pattern: "deliver last[ {name}] {from:end} -> {to:end}",
    description: "The newest held one that fits.",
    run: (cluster, slots) => deliver(cluster, filter(slots), -1),
  },
  {
    pattern: "deliver all[ {name}] {from:end} -> {to:end}",
    description: "All that fit and are held now, in order.",
    run: (cluster, slots) => {
      for (const packet of cluster.network.find(filter(slots))) cluster.deliver(cluster.network.take(packet));
    },
  },
  {
    pattern: "deliver[ {name}] {from:end} -> {to:end}",
    description: "Brings the oldest held one that fits to its receiver.",
    run: (cluster, slots) => deliver(cluster, filter(slots), 0),
  },
  {
    pattern: "duplicate[ {name}] {from:end} -> {to:end}",
    description: "Brings a copy of the oldest held one that fits, which stays held.",
    run: (cluster, slots) => cluster.deliver(oldest(cluster, filter(slots))),
  },
  {
    pattern: "drop all[ {name}] {from:end} -> {to:end}",
    description: "All that fit and are held now are lost.",
    run: ({ network }, slots) => {
      for (const packet of network.find(filter(slots))) network.take(packet).onDropped();
    },
  },
  {
    pattern: "drop[ {name}] {from:end} -> {to:end}",
    description: "The oldest held one that fits is lost.",
    run: (cluster, slots) => cluster.network.take(oldest(cluster, filter(slots))).onDropped(),
  },
  {
    pattern: "stop holding",
    description: "Holds nothing any more from now on; what is held already stays so.",
    run: ({ network }) => network.stopHoldingAll(),
  },
  {
    pattern: "stop holding[ {name}] {from:end} -> {to:end}",
    description: "Ends the `hold` that was said with the same words.",
    run: ({ network }, slots) => network.stopHolding(filter(slots)),
  },
];

function oldest({ network }: ScriptedCluster, packetFilter: Filter): ReturnType<ScriptedCluster["network"]["take"]> {
  return network.find(packetFilter)[0] as ReturnType<ScriptedCluster["network"]["take"]>;
}

function deliver(cluster: ScriptedCluster, packetFilter: Filter, at: number): void {
  const packet = cluster.network.find(packetFilter).at(at);
  if (packet !== undefined) cluster.deliver(cluster.network.take(packet));
}

const disks: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "hold disk of {member}",
    description: "Its writes stay under way.",
    run: (cluster, slots) => {
      cluster.member(slots.member()).diskDelayMs = Number.POSITIVE_INFINITY;
    },
  },
  {
    pattern: "release disk of {member}",
    description: "Its disk works again, and finishes what is under way.",
    run: (cluster, slots) => {
      cluster.member(slots.member()).diskDelayMs = 0;
      cluster.sync(slots.member());
    },
  },
  {
    pattern: "finish {count} write(s) of {member}",
    description: "The oldest ones under way become durable.",
    run: (cluster, slots) => cluster.sync(slots.member(), slots.number()),
  },
  {
    pattern: "wipe disk of {member}",
    description: "Of a member that is down: it will start with an empty one.",
    run: (cluster, slots) =>
      cluster.damageDisk(slots.member(), (disk) => Object.assign(disk, { state: null, snapshot: null, entries: [] })),
  },
  {
    pattern: "roll disk of {member} back to {count}",
    description: "Of a member that is down: entries behind this one are gone, and nothing shows it.",
    run: (cluster, slots) => cluster.damageDisk(slots.member(), (disk) => truncateAfter(disk, slots.number())),
  },
  {
    pattern: "damage disk of {member} behind {count}",
    description: "Of a member that is down: entries behind this one are gone, and its storage knows.",
    run: (cluster, slots) =>
      cluster.damageDisk(slots.member(), (disk) => {
        truncateAfter(disk, slots.number());
        disk.untrusted = true;
      }),
  },
];

function truncateAfter(disk: SimDisk, last: number): void {
  disk.entries = disk.entries.filter(({ index }) => index <= last);
}

const processes: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "crash {member}[ keeping {count} write(s)]",
    description:
      "Ends its process. Of the writes under way the first so many reached the disk; none if nothing is said.",
    run: (cluster, slots) => cluster.crash(slots.member(), slots.has("count") ? slots.number() : 0),
  },
  {
    pattern: "start {member}",
    description: "A member that is down starts from its disk.",
    run: (cluster, slots) => cluster.start(slots.member()),
  },
  {
    pattern: "restart {member}",
    description: "Crash, losing the writes under way, and start.",
    run: (cluster, slots) => {
      cluster.crash(slots.member());
      cluster.start(slots.member());
    },
  },
  {
    pattern: "pause {member}",
    description: "Stops its process (SIGSTOP): what arrives waits.",
    run: (cluster, slots) => cluster.pause(slots.member()),
  },
  {
    pattern: "resume {member}",
    description: "Lets it go on: what waited comes in.",
    run: (cluster, slots) => cluster.resume(slots.member()),
  },
  {
    pattern: "hold applying on {member}",
    description: "Its state machine stands still: entries are committed there, but not applied.",
    run: (cluster, slots) => cluster.holdApplying(slots.member()),
  },
  {
    pattern: "release applying on {member}",
    description: "Its state machine goes on.",
    run: (cluster, slots) => cluster.releaseApplying(slots.member()),
  },
  {
    pattern: "take a snapshot on {member}[ keeping {count} entries]",
    description:
      "Of all that is applied there; the engine forgets the entries before, but for the last so many of them.",
    run: (cluster, slots) => cluster.takeSnapshot(slots.member(), slots.has("count") ? slots.number() : 0),
  },
];

const clients: readonly Command<ScriptedCluster>[] = [
  {
    pattern: "propose {names} on {member}[ in epoch {count}]",
    description: "One after the other; in the epoch that the member is in if nothing is said.",
    run: (cluster, slots) => {
      const epoch = slots.has("count") ? slots.number() : undefined;
      for (const name of slots.names()) propose(cluster, slots.member(), name, encodeValue(name), epoch);
    },
  },
  {
    pattern: "propose {count} entries {name} on {member}[ of {size:count} bytes each]",
    description: "Called e1, e2, ... if the name is e.",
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
    description: "Asks this member for the value that was put last.",
    run: (cluster, slots) => {
      const id = cluster.clients.begin(slots.text("name"), cluster.engine(slots.member()).status.id);
      cluster.feed(slots.member(), { type: "read", id });
    },
  },
  {
    pattern: "change on {member}: {text}",
    description: "Changes who takes part: `add voter 4, add learner 5, promote 5, demote 2, remove 3`, all at once.",
    run: (cluster, slots) => {
      const id = cluster.clients.beginUnnamed("the change", slots.member());
      const change = parseChange(slots.text("text"));
      cluster.feed(slots.member(), { type: "reconfigure", id, change, context: new Uint8Array(0) });
    },
  },
  {
    pattern: "transfer from {member}[ to {to:member}]",
    description: "Hands leadership over; to whom the leader thinks best if nothing is said.",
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
