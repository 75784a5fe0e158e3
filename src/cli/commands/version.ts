/** The `version` subcommand. */
import type { Command } from "commander";
import { QUORATE_VERSION } from "../../server/member/version.ts";
import type { StatusResponse } from "../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { addClientOptions, type ClientContext, withClient } from "../client-options.ts";
import { plainRows, table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { collectResponses, type EndpointResponse, failIfAny, queryEachEndpoint } from "./each-endpoint.ts";
import { setHelp } from "./help.ts";

export function addVersion(program: Command, terminal: Terminal): void {
  const command = program.command("version");
  setHelp(command, "Print the CLI version. With --endpoints, also print each endpoint's server version.", [
    "quorate version",
  ]);
  addClientOptions(command).action(async () => {
    await withClient(terminal, command, async (context) => {
      const servers = context.endpointsGiven ? await serverVersions(context) : { responses: [], failed: 0 };
      const rows = servers.responses.map(({ endpoint, response }) => [endpoint.text, response.version]);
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
): Promise<{ responses: EndpointResponse<StatusResponse>[]; failed: number }> {
  const { status } = await import("../../shared/wire/methods.ts");
  return collectResponses(
    await queryEachEndpoint(context, context.client.endpoints, (one) => one.call(status, {})),
    context,
  );
}
