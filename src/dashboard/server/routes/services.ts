import { type MissingService, surveyServices } from "../../../incidents/service-survey.ts";
import type { Instance } from "../../../index.ts";
import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { type Query, query } from "../route.ts";
import { LISTING, type Listing, namedObjects, type Paged } from "./key-tree.ts";
import { nullIfDenied } from "./usage.ts";

interface ServiceRow {
  readonly name: string;
  readonly instances: number;
  readonly up: number;
  readonly zones: readonly string[];
  readonly tags: readonly string[];
}

const PAGE_SIZE = 50;

/** The first page also has the services that this dashboard has seen recently, and that have no instance now. */
export const listServices: Query<Listing, Paged<ServiceRow> & { missing: readonly MissingService[] }> = query(
  LISTING,
  async (listing, context) => {
    const survey = listing.cursor === undefined ? await surveyServices(context).catch(nullIfDenied) : null;
    const page = await namedObjects(context, "service", listing, async (name) => {
      const all = await context.q.services.instances(name, { states: "all" }, context.call);
      return {
        name,
        instances: all.length,
        up: all.filter(({ state }) => state === "up").length,
        zones: [...new Set(all.flatMap(({ zone }) => zone ?? []))].sort(),
        tags: [...new Set(all.flatMap(({ tags }) => tags))].sort(),
      };
    });
    const missing = (survey?.missing ?? []).filter(
      ({ name }) => name.startsWith(listing.prefix ?? "") && !page.rows.some((row) => row.name === name),
    );
    return { ...page, missing };
  },
);

/** Lists the instances of a service, unhealthy ones first. */
export const listInstances: Query<
  { name: string; offset?: number },
  { rows: Omit<Instance, "lease" | "fence">[]; next: number | null }
> = query({ name: required(is.text), offset: is.integer(0) }, async ({ name, offset = 0 }, { q, call }) => {
  const all = await q.services.instances(name, { states: "all" }, call);
  const end = offset + PAGE_SIZE;
  const page = all.toSorted((a, b) => Number(a.state === "up") - Number(b.state === "up")).slice(offset, end);
  return {
    rows: page.map(({ lease: _lease, fence: _fence, ...instance }) => instance),
    next: end < all.length ? end : null,
  };
});
