/** Implements `quorate move-leader`, which transfers leadership to another member. */
import type { Command } from "commander";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { StatusResponse } from "../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import type { Endpoint } from "../client/endpoints.ts";
import { addClientOptions, type ClientContext, withClient } from "../client-options.ts";
import { callError } from "../failure.ts";
import { headerJson, withoutEmpty } from "../format/json.ts";
import { hexId, table } from "../format/table.ts";
import { parseHexId } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";
import { queryEachEndpoint, resolveEndpoints } from "./each-endpoint.ts";
import { setHelp } from "./help.ts";

export function addMoveLeader(program: Command, terminal: Terminal): void {
  const command = program
    .command("move-leader")
    .argument("<id>", "member ID of the new leader (hexadecimal)", parseHexId);
  setHelp(
    command,
    "Transfer leadership to another member. The current leader is found automatically, and need not be in --endpoints.",
    ["quorate move-leader 8e9e05c52164694d"],
  );
  addClientOptions(command).action(async (id: bigint) => {
    await withClient(terminal, command, async (context) => {
      const { status, moveLeader } = await import("../../shared/wire/methods.ts");
      const leader = await findLeader(context, (one) => one.call(status, {}));
      const one = context.client.withEndpoints([leader.endpoint]);
      try {
        const reply = await one.call(moveLeader, { targetID: id });
        context.print({
          plain: () => `Leadership transferred from ${hexId(leader.id)} to ${hexId(id)}\n`,
          table: () => table(["FROM", "TO"], [[hexId(leader.id), hexId(id)]]),
          json: () => withoutEmpty({ header: headerJson(reply.header) }),
        });
      } finally {
        one.close();
      }
    });
  });
}

async function findLeader(
  context: ClientContext,
  query: (one: ClientContext["client"]) => Promise<StatusResponse>,
): Promise<{ readonly endpoint: Endpoint; readonly id: bigint }> {
  const leads = async (
    endpoints: readonly Endpoint[],
  ): Promise<{ readonly endpoint: Endpoint; readonly id: bigint } | null> => {
    for (const { endpoint, response } of await queryEachEndpoint(context, endpoints, query)) {
      if (response instanceof QuorateError) continue;
      const id = response.header?.memberId ?? 0n;
      if (id !== 0n && response.leader === id) return { endpoint, id };
    }
    return null;
  };
  const found =
    (await leads(context.client.endpoints)) ?? (await leads(await resolveEndpoints(context, { cluster: true })));
  if (found === null) throw callError("the cluster has no leader: retry after the election", GrpcStatus.unavailable);
  return found;
}
