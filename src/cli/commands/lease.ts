/** Implements the `quorate lease` subcommands: `grant`, `revoke`, `keep-alive`, `timetolive` and `list`. */
import { type Command, InvalidArgumentError } from "commander";
import { byteString } from "../../shared/wire/byte-string.ts";
import { addClientOptions, type ClientContext, withClient } from "../client-options.ts";
import { base64, headerJson, type JsonObject } from "../format/json.ts";
import { hexEscaped } from "../format/plain.ts";
import { printable, table } from "../format/table.ts";
import { parseLeaseId } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

/** Formats a lease ID as 16 hexadecimal digits, as etcdctl does. */
function formatLeaseId(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16).padStart(16, "0");
}

function parseSeconds(text: string): bigint {
  if (!/^\d{1,10}$/.test(text) || Number(text) < 1)
    throw new InvalidArgumentError("It must be a whole number of seconds, at least 1.");
  return BigInt(text);
}

export function addLease(program: Command, terminal: Terminal): void {
  const lease = program.command("lease");
  setHelp(
    lease,
    "Manage leases. A lease expires unless it is renewed, and the keys attached to it (put --lease) are then deleted.",
    ["quorate lease grant 60", "quorate lease list"],
  );
  addGrant(lease, terminal);
  addRevoke(lease, terminal);
  addKeepAlive(lease, terminal);
  addTimeToLive(lease, terminal);
  addList(lease, terminal);
}

function addGrant(lease: Command, terminal: Terminal): void {
  const command = lease
    .command("grant")
    .summary("create a lease")
    .argument("<ttl>", "time to live, in seconds", parseSeconds)
    .option("--id <id>", "lease ID in hexadecimal (default: assigned by the cluster)", parseLeaseId);
  setHelp(command, "Create a lease and print its ID.", ["quorate lease grant 60"]);
  addClientOptions(command).action(async (ttl: bigint, options: { readonly id?: bigint }) => {
    await withClient(terminal, command, async ({ client, print }) => {
      const { leaseGrant } = await import("../../shared/wire/methods.ts");
      const reply = await client.call(leaseGrant, { TTL: ttl, ID: options.id ?? 0n });
      print({
        plain: () => `lease ${formatLeaseId(reply.ID)} granted with TTL(${reply.TTL}s)\n`,
        table: () => table(["LEASE", "TTL"], [[formatLeaseId(reply.ID), String(reply.TTL)]]),
        json: () => ({ ...flatHeader(reply.header), ID: reply.ID, TTL: reply.TTL, Error: reply.error }),
      });
    });
  });
}

/** etcdctl's JSON for leases has the header fields at the top level, not under `header`. */
function flatHeader(header: Parameters<typeof headerJson>[0]): JsonObject {
  return headerJson(header) ?? {};
}

function addRevoke(lease: Command, terminal: Terminal): void {
  const command = lease
    .command("revoke")
    .summary("revoke a lease and delete its keys")
    .argument("<id>", "lease ID (hexadecimal)", parseLeaseId);
  setHelp(command, "Revoke a lease and delete the keys attached to it.", ["quorate lease revoke 694d8a1c0b2e5f01"]);
  addClientOptions(command).action(async (id: bigint) => {
    await withClient(terminal, command, async ({ client, print }) => {
      const { leaseRevoke } = await import("../../shared/wire/methods.ts");
      const reply = await client.call(leaseRevoke, { ID: id });
      print({
        plain: () => `lease ${formatLeaseId(id)} revoked\n`,
        table: () => table(["LEASE", "RESULT"], [[formatLeaseId(id), "revoked"]]),
        json: () => ({ header: headerJson(reply.header) }),
      });
    });
  });
}

function addTimeToLive(lease: Command, terminal: Terminal): void {
  const command = lease
    .command("timetolive")
    .summary("print a lease's remaining TTL")
    .argument("<id>", "lease ID (hexadecimal)", parseLeaseId)
    .option("--keys", "also list the attached keys");
  setHelp(command, "Print a lease's granted and remaining TTL.", ["quorate lease timetolive 694d8a1c0b2e5f01 --keys"]);
  addClientOptions(command).action(async (id: bigint, options: { readonly keys?: boolean }) => {
    await withClient(terminal, command, async ({ client, hex, print }) => {
      const { leaseTimeToLive } = await import("../../shared/wire/methods.ts");
      const reply = await client.call(leaseTimeToLive, { ID: id, keys: options.keys === true });
      const keys = reply.keys.map((key) => byteString(key));
      const show = hex ? hexEscaped : (key: string) => key;
      print({
        plain: () => {
          if (reply.TTL < 0n) return `lease ${formatLeaseId(id)} already expired\n`;
          const attached = options.keys === true ? `, attached keys([${keys.map(show).join(" ")}])` : "";
          return `lease ${formatLeaseId(id)} granted with TTL(${reply.grantedTTL}s), remaining(${reply.TTL}s)${attached}\n`;
        },
        table: () =>
          table(
            ["LEASE", "GRANTED TTL", "REMAINING", "KEYS"],
            [
              [
                formatLeaseId(id),
                String(reply.grantedTTL),
                reply.TTL < 0n ? "expired" : String(reply.TTL),
                keys.map(hex ? hexEscaped : printable).join("\n"),
              ],
            ],
          ),
        json: () => ({
          ...flatHeader(reply.header),
          id: reply.ID,
          ttl: reply.TTL,
          "granted-ttl": reply.grantedTTL,
          keys: keys.length === 0 ? null : keys.map(base64),
        }),
      });
    });
  });
}

function addList(lease: Command, terminal: Terminal): void {
  const command = lease.command("list").summary("list all leases");
  setHelp(command, "List all leases.", ["quorate lease list"]);
  addClientOptions(command).action(async () => {
    await withClient(terminal, command, async ({ client, print }) => {
      const { leaseList } = await import("../../shared/wire/methods.ts");
      const { header, leases } = await client.call(leaseList, {});
      print({
        plain: () => `found ${leases.length} leases\n${leases.map(({ ID }) => `${formatLeaseId(ID)}\n`).join("")}`,
        table: () =>
          table(
            ["LEASE"],
            leases.map(({ ID }) => [formatLeaseId(ID)]),
          ),
        json: () => ({ ...flatHeader(header), leases: leases.map(({ ID }) => ({ id: ID })) }),
      });
    });
  });
}

function addKeepAlive(lease: Command, terminal: Terminal): void {
  const command = lease
    .command("keep-alive")
    .summary("renew a lease periodically")
    .argument("<id>", "lease ID (hexadecimal)", parseLeaseId)
    .option("--once", "renew once and exit");
  setHelp(
    command,
    "Renew a lease every third of its TTL, until Ctrl-C or until it is revoked or expires. A failed renewal is retried, and the command exits before the TTL has passed.",
    ["quorate lease keep-alive 694d8a1c0b2e5f01", "quorate lease keep-alive 694d8a1c0b2e5f01 --once"],
  );
  addClientOptions(command).action(async (id: bigint, options: { readonly once?: boolean }) => {
    if (options.once !== true) terminal.becomeService?.();
    await withClient(terminal, command, (context) => keepAlive(context, id, options.once === true));
  });
}

async function keepAlive(context: ClientContext, id: bigint, once: boolean): Promise<void> {
  const { renewals } = await import("./lease-renewal.ts");
  // The TTL counts from the sending of a renewal, which must not include the time to connect.
  await context.client.connect();
  for await (const reply of renewals(context.client, id, `lease ${formatLeaseId(id)}`, context.terminal)) {
    context.print({
      plain: () => `lease ${formatLeaseId(id)} keepalived with TTL(${reply.TTL})\n`,
      table: () => table(["LEASE", "TTL"], [[formatLeaseId(id), String(reply.TTL)]]),
      json: () => ({ ...flatHeader(reply.header), ID: reply.ID, TTL: reply.TTL }),
    });
    if (once) return;
  }
}
