/** Implements the `quorate member` subcommands: `list`, `add`, `remove`, `promote` and `update`. */
import { type Command, Option } from "commander";
import type { Member } from "../../shared/wire/gen/etcdserverpb/cluster_pb.ts";
import type { ResponseHeader } from "../../shared/wire/gen/etcdserverpb/header_pb.ts";
import { addClientOptions, withClient } from "../client-options.ts";
import { headerJson, type JsonObject, withoutEmpty } from "../format/json.ts";
import { hexId, plainRows, table } from "../format/table.ts";
import { parseHexId } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { parseUrls } from "../urls.ts";
import { setHelp } from "./help.ts";

function memberJson(member: Member): JsonObject {
  return withoutEmpty({
    ID: member.ID,
    name: member.name,
    peerURLs: member.peerURLs,
    clientURLs: member.clientURLs,
    isLearner: member.isLearner,
  });
}

/** Formats a member as a table row. A member that was added but has never started has no name yet. */
function memberRow(member: Member): string[] {
  return [
    hexId(member.ID),
    member.name === "" ? "unstarted" : "started",
    member.name,
    member.peerURLs.join(","),
    member.clientURLs.join(","),
    String(member.isLearner),
  ];
}

const memberColumns = ["ID", "STATUS", "NAME", "PEER URLS", "CLIENT URLS", "LEARNER"];

function membersJson(header: ResponseHeader | undefined, members: readonly Member[], member?: Member): JsonObject {
  return {
    header: headerJson(header),
    member: member === undefined ? undefined : memberJson(member),
    members: members.map(memberJson),
  };
}

function clusterOf(header: ResponseHeader | undefined): string {
  return hexId(header?.clusterId ?? 0n);
}

export function addMember(program: Command, terminal: Terminal): void {
  const member = program.command("member");
  setHelp(member, "Manage cluster membership.", ["quorate member list -w table"]);
  addList(member, terminal);
  addAdd(member, terminal);
  addRemove(member, terminal);
  addPromote(member, terminal);
  addUpdate(member, terminal);
}

function addList(member: Command, terminal: Terminal): void {
  const command = member
    .command("list")
    .summary("list all members")
    .addOption(
      new Option("--consistency <mode>", "l: linearizable (default); s: serializable, may be stale").choices([
        "l",
        "s",
      ]),
    );
  setHelp(command, "List all members.", ["quorate member list -w table"]);
  addClientOptions(command).action(async (options: { readonly consistency?: string }) => {
    await withClient(terminal, command, async ({ client, print }) => {
      const { memberList } = await import("../../shared/wire/methods.ts");
      const { header, members } = await client.call(memberList, { linearizable: options.consistency !== "s" });
      print({
        plain: () => plainRows(members.map(memberRow), ", "),
        table: () => table(memberColumns, members.map(memberRow)),
        json: () => membersJson(header, members),
      });
    });
  });
}

interface AddOptions {
  readonly peerUrls: string;
  readonly learner?: boolean;
}

function addAdd(member: Command, terminal: Terminal): void {
  const command = member
    .command("add")
    .summary("add a member")
    .argument("<name>", "name of the new member")
    .requiredOption("--peer-urls <list>", "comma-separated peer URLs of the new member (required)")
    .option("--learner", "add it as a learner, which does not vote until promoted");
  setHelp(
    command,
    "Add a member, and print the environment variables to start it with. Add a learner, and promote it once it has caught up.",
    ["quorate member add m4 --peer-urls http://10.0.0.4:2380 --learner", "quorate member promote 8e9e05c52164694d"],
  );
  addClientOptions(command).action(async (name: string, options: AddOptions) => {
    const peerUrls = parseUrls("--peer-urls", options.peerUrls);
    await withClient(terminal, command, async ({ client, print }) => {
      const { memberAdd } = await import("../../shared/wire/methods.ts");
      const reply = await client.call(memberAdd, { peerURLs: peerUrls, isLearner: options.learner === true });
      const added = reply.member;
      const id = added?.ID ?? 0n;
      const start = startVariables(name, peerUrls, id, reply.members);
      print({
        plain: () =>
          `Member ${hexId(id)} added to cluster ${clusterOf(reply.header)}\n\n${plainRows(
            start.map(([key, value]) => [key, shellQuoted(value)]),
            "=",
          )}`,
        table: () => table(memberColumns, reply.members.map(memberRow)),
        json: () => membersJson(reply.header, reply.members, added),
      });
      const unlisted = reply.members.find(({ peerURLs }) => peerURLs.length === 0);
      if (unlisted !== undefined) terminal.err(`quorate: ${missingPeerUrlWarning(name, unlisted)}\n`);
      const voters = reply.members.filter(({ isLearner }) => !isLearner);
      if (options.learner !== true && voters.length === 2)
        terminal.err(`quorate: ${secondVoterWarning(name, peerUrls)}\n`);
    });
  });
}

/** A member that `start()` created without `listenPeerUrls` has no peer URL, even while `serve` runs it. */
function missingPeerUrlWarning(added: string, { ID, name }: Member): string {
  return (
    `these settings are incomplete, because the member ${name} has no peer URL. With the URL of its --listen-peer-urls, ` +
    `append ",${name}=URL" to QUORATE_INITIAL_CLUSTER, start ${added}, and run quorate member update ${hexId(ID)} --peer-urls URL`
  );
}

/**
 * Quotes a value for a shell. Users paste the output of `member add` into a shell, and that output contains names that
 * other members chose.
 */
function shellQuoted(value: string): string {
  return /["$`\\!]/.test(value) ? `'${value.replaceAll("'", "'\\''")}'` : `"${value}"`;
}

/**
 * Returns the warning for adding a second voter to a single-member cluster, which has no quorum until the new member
 * starts.
 */
function secondVoterWarning(name: string, peerUrls: readonly string[]): string {
  return (
    `the cluster has no quorum until ${name} starts at ${peerUrls.join(",")}, because two members need both votes; ` +
    "if it cannot start, stop the first member, run quorate backup --data-dir, and restore into a new cluster; " +
    "adding with --learner avoids this outage"
  );
}

/** Returns the environment variables that the new member needs for `quorate serve`. */
function startVariables(
  name: string,
  peerUrls: readonly string[],
  id: bigint,
  members: readonly Member[],
): (readonly [string, string])[] {
  const cluster = members.flatMap((member) =>
    (member.ID === id ? peerUrls : member.peerURLs).map(
      (url) => `${member.ID === id ? name : member.name || hexId(member.ID)}=${url}`,
    ),
  );
  return [
    ["QUORATE_NAME", name],
    ["QUORATE_INITIAL_CLUSTER", cluster.join(",")],
    ["QUORATE_INITIAL_ADVERTISE_PEER_URLS", peerUrls.join(",")],
    ["QUORATE_INITIAL_CLUSTER_STATE", "existing"],
  ];
}

function addRemove(member: Command, terminal: Terminal): void {
  const command = member
    .command("remove")
    .summary("remove a member")
    .argument("<id>", "member ID (hexadecimal)", parseHexId);
  setHelp(command, "Remove a member from the cluster permanently.", ["quorate member remove 8e9e05c52164694d"]);
  addClientOptions(command).action(async (id: bigint) => {
    await withClient(terminal, command, async ({ client, print }) => {
      const { memberRemove } = await import("../../shared/wire/methods.ts");
      const { header, members } = await client.call(memberRemove, { ID: id });
      print({
        plain: () => `Member ${hexId(id)} removed from cluster ${clusterOf(header)}\n`,
        table: () => table(memberColumns, members.map(memberRow)),
        json: () => membersJson(header, members),
      });
    });
  });
}

function addPromote(member: Command, terminal: Terminal): void {
  const command = member
    .command("promote")
    .summary("promote a learner to a voting member")
    .argument("<id>", "member ID of the learner (hexadecimal)", parseHexId);
  setHelp(command, "Promote a learner to a voting member. It must have caught up with the leader.", [
    "quorate member promote 8e9e05c52164694d",
  ]);
  addClientOptions(command).action(async (id: bigint) => {
    await withClient(terminal, command, async ({ client, print }) => {
      const { memberPromote } = await import("../../shared/wire/methods.ts");
      const { header, members } = await client.call(memberPromote, { ID: id });
      print({
        plain: () => `Member ${hexId(id)} promoted in cluster ${clusterOf(header)}\n`,
        table: () => table(memberColumns, members.map(memberRow)),
        json: () => membersJson(header, members),
      });
    });
  });
}

function addUpdate(member: Command, terminal: Terminal): void {
  const command = member
    .command("update")
    .summary("change a member's peer URLs")
    .argument("<id>", "member ID (hexadecimal)", parseHexId)
    .requiredOption("--peer-urls <list>", "new peer URLs, comma-separated (required)");
  setHelp(command, "Change a member's peer URLs.", [
    "quorate member update 8e9e05c52164694d --peer-urls http://10.0.0.9:2380",
  ]);
  addClientOptions(command).action(async (id: bigint, options: { readonly peerUrls: string }) => {
    const peerURLs = parseUrls("--peer-urls", options.peerUrls);
    await withClient(terminal, command, async ({ client, print }) => {
      const { memberUpdate } = await import("../../shared/wire/methods.ts");
      const { header, members } = await client.call(memberUpdate, { ID: id, peerURLs });
      print({
        plain: () => `Member ${hexId(id)} updated in cluster ${clusterOf(header)}\n`,
        table: () => table(memberColumns, members.map(memberRow)),
        json: () => membersJson(header, members),
      });
    });
  });
}
