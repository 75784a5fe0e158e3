/** Formats the output of `quorate entity`. Values are whole, and their control characters are escaped. */
import type { AlarmView, EntityMessages, EntityTypeRow, EntityView, MessageView } from "../../entities/operations.ts";
import { readable } from "../../work/display.ts";
import type { Output } from "../client-options.ts";
import type { Json, JsonObject } from "../format/json.ts";
import { table } from "../format/table.ts";
import { timestamp } from "./task-details.ts";
import { escapeText, jsonText, tabSeparated } from "./work-arguments.ts";

/** An entity that is not stored has only its key. */
type Row = EntityView | { readonly key: string };

export function typesOutput(types: readonly EntityTypeRow[]): Output {
  const headers = ["TYPE", "ENTITIES", "WORKERS", "PENDING MESSAGES", "FAILED MESSAGES"];
  const bounded = (count: number, isLowerBound: boolean): string => `${count}${isLowerBound ? "+" : ""}`;
  const rows = types.map(({ name, count, isLowerBound, work }) => [
    escapeText(name),
    bounded(count, isLowerBound),
    String(work?.workers ?? "-"),
    ...[work?.pendingMessages, work?.failedMessages].map((each) =>
      each === undefined ? "-" : bounded(each, work?.isLowerBound === true),
    ),
  ]);
  return {
    plain: () => tabSeparated([headers, ...rows]),
    table: () => table(headers, rows),
    json: () => ({
      types: types.map(({ name, count, isLowerBound, work }) => ({
        type: name,
        entities: count,
        workers: work?.workers ?? null,
        pendingMessages: work?.pendingMessages ?? null,
        failedMessages: work?.failedMessages ?? null,
        isLowerBound: isLowerBound || work?.isLowerBound === true,
      })),
    }),
  };
}

export function listOutput(type: string, views: readonly Row[]): Output {
  const rows = (): string[][] =>
    views.map((view) => {
      const [next] = "alarms" in view ? view.alarms : [];
      const alarm = next && `${alarmName(next)} at ${timestamp(next.at)}${next.failure === null ? "" : ", failing"}`;
      return [escapeText(view.key), escapeText(alarm ?? "-"), stateText(view)];
    });
  return {
    plain: () => tabSeparated(rows()),
    table: () => table(["KEY", "NEXT ALARM", "STATE"], rows()),
    json: () => ({ type, entities: views.map(viewJson) }),
  };
}

export function entityOutput(type: string, key: string, view: EntityView | null, found?: EntityMessages): Output {
  const row = view ?? { key };
  const rows = (): string[][] => [
    ["state", stateText(row)],
    ...("alarms" in row ? [["changed", timestamp(row.changedAt)]] : []),
    ...("alarms" in row ? row.alarms.map((alarm) => ["alarm", escapeText(alarmText(alarm))]) : []),
    ...(found?.messages ?? []).map((message) => ["message", escapeText(messageText(message))]),
  ];
  return {
    plain: () => tabSeparated(rows()),
    table: () => table(["FIELD", "VALUE"], rows()),
    json: () => ({
      type,
      ...viewJson(row),
      messages: found?.messages.map((message) => ({ ...message, args: jsonOf(message.args) })),
      omitted: found?.omitted,
    }),
  };
}

function stateText(view: Row): string {
  if ("alarms" in view) return jsonText(view.state);
  return escapeText(`[${"unreadable" in view ? view.unreadable : "not stored"}]`);
}

function alarmName({ name, id }: AlarmView): string {
  return id === null ? name : `${name} ${JSON.stringify(id)}`;
}

function alarmText(alarm: AlarmView): string {
  const failure = alarm.failure === null ? "" : `; failing: ${alarm.failure}`;
  return `${alarmName(alarm)} at ${timestamp(alarm.at)} with ${jsonText(alarm.args)}${failure}`;
}

function messageText({ from, to, method, args, state, reason, task }: MessageView): string {
  const [sender, recipient] = [from, to].map(({ type, key }) => `${type} ${JSON.stringify(key)}`);
  const call = `${method} with ${jsonText(args)} from ${sender} to ${recipient}`;
  return `${state}: ${call}, as the task ${task.id} of ${task.type}${reason === null ? "" : `; ${reason}`}`;
}

function viewJson(view: Row): JsonObject {
  if ("unreadable" in view) return { key: view.key, isStored: true, unreadable: view.unreadable };
  if (!("alarms" in view)) return { key: view.key, isStored: false };
  const alarms = view.alarms.map((alarm) => ({ ...alarm, args: jsonOf(alarm.args) }));
  return { key: view.key, isStored: true, state: jsonOf(view.state), changedAt: view.changedAt, alarms };
}

function jsonOf(value: unknown): Json {
  return (readable(value) ?? null) as Json;
}
