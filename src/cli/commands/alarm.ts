/** Implements `quorate alarm list` and `quorate alarm disarm`. */
import type { Command } from "commander";
import {
  AlarmRequest_AlarmAction as AlarmAction,
  type AlarmMember,
  type AlarmResponse,
  AlarmType,
} from "../../shared/wire/gen/etcdserverpb/maintenance_pb.ts";
import { addClientOptions, type ClientContext, withClient } from "../client-options.ts";
import { headerJson, withoutEmpty } from "../format/json.ts";
import { hexId, table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

export function addAlarm(program: Command, terminal: Terminal): void {
  const alarm = program.command("alarm");
  setHelp(alarm, "Manage alarms: NOSPACE (live data reached the quota) and CORRUPT (members' data differs).", [
    "quorate alarm list",
  ]);
  const list = alarm.command("list").summary("list active alarms");
  setHelp(list, "List active alarms. Prints nothing if there are none.", ["quorate alarm list -w table"]);
  addClientOptions(list).action(() =>
    withClient(terminal, list, async (context) => print(context, await listAlarms(context))),
  );

  const disarm = alarm.command("disarm").summary("clear all alarms");
  setHelp(
    disarm,
    "Clear all alarms and print them. For NOSPACE, free space first; Quorate members then clear it automatically.",
    ["quorate alarm disarm"],
  );
  addClientOptions(disarm).action(() =>
    withClient(terminal, disarm, async (context) => {
      const { alarm: call } = await import("../../shared/wire/methods.ts");
      const found = await listAlarms(context);
      for (const { memberID, alarm: type } of found.alarms)
        await context.client.call(call, { action: AlarmAction.DEACTIVATE, memberID, alarm: type });
      print(context, found);
    }),
  );
}

async function listAlarms({ client }: ClientContext): Promise<AlarmResponse> {
  const { alarm } = await import("../../shared/wire/methods.ts");
  return await client.call(alarm, { action: AlarmAction.GET });
}

function print(context: ClientContext, { header, alarms }: AlarmResponse): void {
  const name = ({ alarm }: AlarmMember): string =>
    Object.entries(AlarmType).find(([, number]) => number === alarm)?.[0] ?? String(alarm);
  context.print({
    // Print member IDs in decimal, as etcdctl does for alarms. Its other commands print them in hex.
    plain: () => alarms.map((entry) => `memberID:${entry.memberID} alarm:${name(entry)} \n`).join(""),
    table: () =>
      table(
        ["MEMBER", "ALARM"],
        alarms.map((entry) => [hexId(entry.memberID), name(entry)]),
      ),
    json: () => ({
      header: headerJson(header),
      ...withoutEmpty({
        alarms: alarms.map((entry) => withoutEmpty({ memberID: entry.memberID, alarm: entry.alarm })),
      }),
    }),
  });
}
