/** Words what holds a task. A front end formats the names and times, and links them. */

import { formatDuration } from "../../../shared/arguments/duration.ts";
import type { TaskDetails, TaskHold } from "../../tasks/admin/listing/status.ts";
import type { TaskReference } from "../../tasks/format/task/record.ts";

export type SentencePart =
  | string
  | { readonly task: TaskReference }
  /** A key of the task's type. */
  | { readonly key: string }
  | { readonly type: string }
  /** In Unix milliseconds. */
  | { readonly time: number };

/** Returns no parts if nothing holds the task. */
export function heldBySentence(
  type: string,
  { heldBy, key = "" }: Pick<TaskDetails<unknown>, "heldBy" | "key">,
): SentencePart[] {
  if (heldBy === undefined) return [];
  const { cause, scope, limit, windowMs = 0, until } = heldBy;
  const subject = scope === "key" ? ["key ", { key }] : ["type ", { type }];
  const end = until === undefined ? [] : [" until ", { time: until }];
  const ahead = tasksAhead(heldBy);
  const behind = ahead.length === 0 ? [] : ["; behind ", ...ahead];
  switch (cause) {
    case "pause":
      return [...subject, " is paused", ...(until === undefined ? [" until it is resumed"] : end), ...behind];
    case "concurrency":
      return [...subject, ` is at its concurrency limit of ${limit}`, ...behind];
    case "rate":
      return [...subject, ` is at its rate limit of ${limit} in ${formatDuration(windowMs)}`, ...end, ...behind];
    case "dependencies":
      return ["its dependencies have not finished", ...(ahead.length === 0 ? [] : [": ", ...ahead])];
    case "formerHolder":
      return ["cancelled work of a former holder of its unique key has not ended: ", ...ahead];
    case "noWorker":
      return ["no worker of ", ...subject, " is taking tasks"];
  }
}

function tasksAhead({ tasks, ahead, isLowerBound }: TaskHold): SentencePart[] {
  const items: SentencePart[] = tasks.map((task) => ({ task }));
  const others = ahead - tasks.length;
  if (others > 0)
    items.push(`${isLowerBound ? "at least " : ""}${others} ${tasks.length > 0 ? "more" : "of its type"}`);
  else if (isLowerBound && tasks.length > 0) items.push("possibly others");
  return items.flatMap((item, at) => (at === 0 ? [item] : [at === items.length - 1 ? " and " : ", ", item]));
}
