/** `version`. */
import type { Command } from "commander";
import { QUORATE_VERSION } from "../../server/member/version.ts";
import type { StatusResponse } from "../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { addClientOptions, type ClientContext, withClient } from "../client-options.ts";
import { plainRows, table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { type Answered, askEach, failIfAny, parted } from "./each-endpoint.ts";
import { example } from "./help.ts";

export function addVersion(program: Command, terminal: Terminal): void {
  const command = program.command("version");
  example(command, "Print the CLI version. With --endpoints, also print each endpoint's server version.", [
    "quorate version",
  ]);
  addClientOptions(command).action(async () => {
    await withClient(terminal, command, async (context) => {
      const servers = context.endpointsGiven ? await serverVersions(context) : { answered: [], failed: 0 };
      const rows = servers.answered.map(({ endpoint, answer }) => [endpoint.text, answer.version]);
      context.print({
        plain: () => plainRows([["quorate", QUORATE_VERSION], ...rows], " "),
        table: () => table(["WHERE", "VERSION"], [["quorate", QUORATE_VERSION], ...rows]),
        json: () => ({
          version: QUORATE_VERSION,
          node: process.versions.node,
          endpoints: rows.length === 0 ? undefined : rows.map(([at, theirs]) => ({ Endpoint: at, version: theirs })),
        }),
      });
      failIfAny(servers.failed, servers.failed + rows.length);
    });
  });
}

async function serverVersions(
  context: ClientContext,
): Promise<{ answered: Answered<StatusResponse>[]; failed: number }> {
  const { status } = await import("../../shared/wire/methods.ts");
  return parted(await askEach(context, context.client.endpoints, (one) => one.call(status, {})), context);
}
