/** The option `whenEnded`, and how a client that lacks it finds a type's followers. */

import { identifier } from "../../../../client/kv/names.ts";
import { badValue, nested, type Rule } from "../../../../shared/arguments/check.ts";
import type { EndedTask, Ending } from "../../format/task/ending-notice.ts";

/** A task type whose input is an `EndedTask`, or its name. */
export type Follower = string | { readonly name: string; readonly submit: (input: EndedTask) => unknown };

/** The types that get one task for each final failure and each cancellation. Those tasks get no follower themselves. */
export interface WhenEnded {
  readonly failed?: Follower;
  readonly cancelled?: Follower;
}

export const follower: Rule = (value, call, name) => {
  if (typeof value === "string") return identifier(value, call, name);
  if (typeof value === "object" && value !== null && "childType" in value) return value;
  throw badValue(value, call, name, "give a task type, such as q.tasks.type(name), or its name");
};

export const whenEnded: Rule = nested<WhenEnded>({ failed: follower, cancelled: follower });

export function nameOf(given: Follower): string {
  return typeof given === "string" ? given : given.name;
}

/** @param stored the type's settings, which have a follower's name in ASCII */
export function storedFollower(stored: Readonly<Record<string, unknown>> | null, ending: Ending): string | undefined {
  const name = stored?.[`whenEnded.${ending}`];
  return typeof name === "string" ? decodeURIComponent(name) : undefined;
}
