/**
 * The task types through which an entity type's alarms and incoming messages run. An error that can pass never ends their
 * tasks: an alarm must stay due, and later messages of the same sender would overtake a failed one.
 */
import type { Codec } from "../../client/kv/codec.ts";
import type { TaskOptions } from "../../work/tasks/store/options/options.ts";
import type { Follower } from "../../work/tasks/store/options/when-ended.ts";
import type { Tasks, TaskType } from "../../work/tasks/tasks.ts";
import type { EntityMessage } from "../types.ts";

export interface WakeInput {
  readonly key: string;
  /** In Unix milliseconds. */
  readonly at: number;
}

interface Settings {
  readonly codec?: Codec<unknown> | undefined;
  /** Only for a worker. */
  readonly whenMessageFails?: Follower | undefined;
}

const COMMON: TaskOptions = { attempts: Number.POSITIVE_INFINITY, keepMsByState: { done: 60_000 } };

export function wakeTypeOf(name: string): string {
  return `${name}/alarms`;
}

export function messageTypeOf(name: string): string {
  return `${name}/sends`;
}

/** It has no codec, because a wake-up can wait for years, and would keep its encryption key in use. Its input has no secret. */
export function wakeTasks(tasks: Tasks, name: string): TaskType<WakeInput, void> {
  return tasks.type<WakeInput, void>(wakeTypeOf(name), COMMON);
}

/** The key of a task names its sender and its recipient. */
export function messageTasks(
  tasks: Tasks,
  name: string,
  { codec, whenMessageFails }: Settings,
): TaskType<EntityMessage, void> {
  return tasks.type<EntityMessage, void>(messageTypeOf(name), {
    ...COMMON,
    retry: { baseMs: 100, maxMs: 30_000 },
    perKey: { concurrency: 1, holdWhileWaiting: true },
    ...(codec && { codec }),
    ...(whenMessageFails && { whenEnded: { failed: whenMessageFails } }),
  });
}
