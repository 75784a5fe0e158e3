/** Defines the routes that show topics and the lag of their consumer groups. */
import type { Topic, TopicLag } from "../../../index.ts";
import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { HttpError } from "../http.ts";
import { type Context, type Query, query } from "../route.ts";
import { NAME_FILTER, type NameFilter, pageByName, type Rows } from "./work-lists.ts";

export interface GroupRow extends TopicLag {
  readonly name: string;
}

export interface TopicRow {
  readonly name: string;
  readonly partitions: number;
  readonly groupCount: number;
  readonly groups: Rows<GroupRow>;
}

/** Opens a topic with its stored partition count: with another count, lag and offsets would be wrong. */
export async function openTopic(
  name: string,
  { q, call }: Context,
): Promise<{ topic: Topic<Uint8Array>; partitions: number }> {
  const partitions = await q.topic(name).storedPartitions(call);
  return { topic: q.topic(name, partitions === null ? {} : { partitions }).raw(), partitions: partitions ?? 0 };
}

async function topicRow(name: string, filter: NameFilter, context: Context): Promise<TopicRow> {
  const { topic, partitions } = await openTopic(name, context);
  const names = await topic.groupNames(context.call);
  const groups = await pageByName(names, filter, async (group) => ({
    name: group,
    ...(await topic.group(group).lag(context.call)),
  }));
  return { name, partitions, groupCount: names.length, groups };
}

export const listTopics: Query<NameFilter, Rows<TopicRow>> = query(NAME_FILTER, async (filter, context) =>
  pageByName(await context.q.topicNames(context.call), filter, (name) => topicRow(name, {}, context)),
);

export const getTopic: Query<NameFilter & { name: string }, TopicRow> = query(
  { ...NAME_FILTER, name: required(is.text) },
  ({ name, ...filter }, context) => topicRow(name, filter, context),
);

export const getTopicGroup: Query<{ name: string; group: string }, TopicLag> = query(
  { name: required(is.text), group: required(is.text) },
  async ({ name, group }, context) => {
    const { topic } = await openTopic(name, context);
    if (!(await topic.groupNames(context.call)).includes(group))
      throw new HttpError(404, "NOT_FOUND", `topic "${name}" has no consumer group "${group}": check the name`);
    return await topic.group(group).lag(context.call);
  },
);
