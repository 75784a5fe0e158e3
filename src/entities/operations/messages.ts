/** Finds the messages from and to one entity. They have no index, so this reads the pending and failed ones of all types. */
import { tasksToShow } from "../../work/operations/encryption.ts";
import type { Operator } from "../../work/operations/operator.ts";
import { nullIfDenied } from "../../work/operations/views/names.ts";
import type { TaskPageEntry } from "../../work/tasks/admin/listing/page-details.ts";
import { messageTypeOf } from "../background/task-types.ts";
import type { EntityMessage } from "../types.ts";
import { entityTypesAmong, isMessage, namesWithTasks } from "./types.ts";

export interface MessageView {
  readonly from: EntityMessage["from"];
  readonly to: EntityMessage["from"];
  readonly method: string;
  readonly args: unknown;
  readonly state: "pending" | "failed";
  /** Why it, or its last attempt, has failed. */
  readonly reason: string | null;
  /** In Unix milliseconds. */
  readonly sentAt: number | null;
  readonly task: { readonly type: string; readonly id: string };
}

export interface EntityMessages {
  /** The oldest is first. */
  readonly messages: readonly MessageView[];
  /** Why there may be others, in phrases that complete "It leaves out". */
  readonly omitted: readonly string[];
}

/** In the order in which a task advances, so that one that moves on meanwhile is found. */
const STATES = ["blocked", "waiting", "running", "failed"] as const;
const PAGE_SIZE = 100;

/** @param maxTasks how many messages it may read of each type and state */
export async function readMessages(
  name: string,
  key: string,
  operator: Operator,
  maxTasks: number,
): Promise<EntityMessages> {
  const others = (await namesWithTasks(operator).catch(nullIfDenied))?.filter((other) => other !== name) ?? [];
  const [found, omitted] = [new Map<string, MessageView>(), new Set<string>()];
  const search = async (recipient: string): Promise<void> => {
    const type = tasksToShow(operator).type(messageTypeOf(recipient));
    for (const state of STATES) {
      let cursor: string | null = null;
      for (let read = 0; read === 0 || cursor !== null; read += PAGE_SIZE) {
        if (read >= maxTasks) {
          omitted.add(`the messages to ${recipient} beyond the first ${maxTasks} that are ${state}`);
          break;
        }
        const page = await type.page({ ...operator.call, state, details: true, limit: PAGE_SIZE, cursor });
        for (const task of page.tasks) {
          const message = viewOf(recipient, task);
          if (message === null) omitted.add(`the messages to ${recipient} that are encrypted or cannot be decoded`);
          else if ([message.from, message.to].some((party) => party.type === name && party.key === key))
            found.set(`${task.type} ${task.id}`, message);
        }
        cursor = page.cursor;
      }
    }
  };
  await Promise.all(
    [name, ...(await entityTypesAmong(others, operator))].map(async (recipient) => {
      if ((await search(recipient).catch(nullIfDenied)) === null)
        omitted.add(`the messages to ${recipient}, which your role may not read`);
    }),
  );
  const messages = [...found.values()].sort((a, b) => (a.sentAt ?? 0) - (b.sentAt ?? 0));
  return { messages, omitted: [...omitted].sort() };
}

function viewOf(recipient: string, { type, id, state, input, reason, submittedAt }: TaskPageEntry): MessageView | null {
  if (!isMessage(input)) return null;
  return {
    from: { type: input.from.type, key: input.from.key },
    to: { type: recipient, key: input.key },
    method: input.method,
    args: input.args,
    state: state === "failed" ? "failed" : "pending",
    reason: reason ?? null,
    sentAt: submittedAt ?? null,
    task: { type, id },
  };
}
