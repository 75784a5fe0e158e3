/** Defines the routes of the page for entities. */
import type { AlarmView, EntityTypeRow, EntityView, MessageView } from "../../../entities/operations.ts";
import * as entities from "../../../entities/operations.ts";
import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { HttpError } from "../http.ts";
import { type Action, action, type Context, type Query, query } from "../route.ts";
import { LISTING, type Listing, type Paged } from "./key-tree.ts";
import { type Payload, previewJson, previewLine } from "./payload.ts";

interface EntityName {
  readonly type: string;
  readonly key: string;
}

export interface EntityRow {
  readonly key: string;
  /** The start of the state, or why it cannot be shown. */
  readonly preview: string;
  readonly changedAt: number | null;
  readonly nextAlarm: Pick<AlarmView, "name" | "at"> | null;
  readonly isFailing: boolean;
}

type WithArgs<Row> = Omit<Row, "args"> & { readonly args: Payload | null };

export interface EntityDetails {
  readonly revision: number;
  readonly changedAt: number | null;
  readonly state: Payload | null;
  readonly unreadable: string | null;
  readonly alarms: readonly WithArgs<AlarmView>[];
}

const NAME: Spec<EntityName> = { type: required(is.text), key: required(is.text) };
const PAGE_SIZE = 50;
const MAX_SEARCH_REQUESTS = 200;
const MAX_MESSAGES = 200;
/** More than a state can have. */
const MAX_STATE_TEXT = 262_144;

/** Its cursor is the last name of the previous page. */
export const listEntityTypes: Query<Listing, Paged<EntityTypeRow> & { readonly isTruncated: boolean }> = query(
  LISTING,
  async ({ prefix = "", cursor = "" }, context) => {
    const { names, isTruncated } = await entities.listEntityTypes(context, { maxRequests: MAX_SEARCH_REQUESTS });
    const matches = names.filter((name) => name.startsWith(prefix) && name > cursor);
    const page = matches.slice(0, PAGE_SIZE);
    const rows = await Promise.all(page.map((name) => entities.entityTypeRow(name, context)));
    return { rows, next: matches.length > PAGE_SIZE ? (page.at(-1) ?? null) : null, isTruncated };
  },
);

export const listEntities: Query<Listing & { type: string }, Paged<EntityRow> & { readonly summary: EntityTypeRow }> =
  query({ ...LISTING, type: required(is.text) }, async ({ type, prefix, cursor }, context) => {
    await requireType(type, context);
    const rows: EntityRow[] = [];
    for await (const view of entities.listEntities(type, { prefix, after: cursor }, context))
      if (rows.push(rowOf(view)) > PAGE_SIZE) break;
    const next = rows.length > PAGE_SIZE ? (rows[PAGE_SIZE - 1]?.key ?? null) : null;
    return { rows: rows.slice(0, PAGE_SIZE), next, summary: await entities.entityTypeRow(type, context) };
  });

/** Null if the entity is not stored. */
export const getEntity: Query<EntityName, EntityDetails | null> = query(NAME, async ({ type, key }, context) => {
  const view = await entities.readEntity(type, key, context);
  if (view === null) return null;
  const { revision } = view;
  if ("unreadable" in view) {
    await requireType(type, context);
    return { revision, changedAt: null, state: null, unreadable: view.unreadable, alarms: [] };
  }
  const state = previewJson(view.state, MAX_STATE_TEXT);
  return { revision, changedAt: view.changedAt, state, unreadable: null, alarms: view.alarms.map(withArgs) };
});

export const listEntityMessages: Query<
  EntityName,
  { readonly messages: readonly WithArgs<MessageView>[]; readonly omitted: readonly string[] }
> = query(NAME, async ({ type, key }, context) => {
  const { messages, omitted } = await entities.readMessages(type, key, context, MAX_MESSAGES);
  return { messages: messages.map(withArgs), omitted };
});

export const eraseEntity: Action<EntityName & { revision: number }, null> = action(
  { ...NAME, revision: required(is.revision) },
  async ({ type, key, revision }, context) => {
    const view = await entities.readEntity(type, key, context);
    if (view?.revision === revision) return undefined;
    return `${entities.describeEntity(type, key)} has ${view === null ? "been deleted" : "changed"} since it was shown`;
  },
  async ({ type, key }, context) => {
    await requireType(type, context);
    await entities.eraseStored(type, key, context);
    return null;
  },
);

async function requireType(type: string, context: Context): Promise<void> {
  if (await entities.isEntityType(type, context)) return;
  throw new HttpError(404, "NOT_FOUND", `the store has no entity of the type ${JSON.stringify(type)}`);
}

function rowOf(view: EntityView): EntityRow {
  const { key } = view;
  if ("unreadable" in view)
    return { key, preview: `[${view.unreadable}]`, changedAt: null, nextAlarm: null, isFailing: false };
  const [next] = view.alarms;
  return {
    key,
    preview: previewLine(view.state) ?? "",
    changedAt: view.changedAt,
    nextAlarm: next === undefined ? null : { name: next.name, at: next.at },
    isFailing: view.alarms.some(({ failure }) => failure !== null),
  };
}

function withArgs<Row extends { readonly args: unknown }>(row: Row): WithArgs<Row> {
  return { ...row, args: previewJson(row.args) };
}
