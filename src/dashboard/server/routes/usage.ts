/** Finds what a store is used for, apart from tasks and queues, with the first few objects of each kind. */
import { hasCode } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../client/kv/multi-read.ts";
import { type EntityTypeRow, entityTypeRow, listEntityTypes } from "../../../entities/operations.ts";
import { type Outcomes, readOutcomes } from "../../../incidents/outcomes.ts";
import { listReadable, surveyPartitions } from "../../../incidents/readable.ts";
import { surveyServices } from "../../../incidents/service-survey.ts";
import { findStuckSagas } from "../../../incidents/stuck-sagas.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import { REALM_KEY } from "../../../transactions/coordinator/records.ts";
import type { Context } from "../route.ts";
import { type HolderSummary, surveyLocks } from "./lock-survey.ts";
import type { LockKind } from "./locks.ts";
import { type PartitionsView, summaryOf } from "./partitions.ts";

export interface Section<Row> {
  readonly rows: readonly Row[];
  readonly count: number;
  /** Set if `count` and the totals cover only what was read. */
  readonly isLowerBound: boolean;
}

export interface ServiceSummary {
  readonly name: string;
  readonly instances: number;
  readonly up: number;
  /** Set if it has no instance now. */
  readonly lastSeenAt?: number;
}

export interface SagaSummary {
  readonly kind: "saga" | "tcc";
  readonly name: string;
  readonly inProgress: number;
  readonly stuck: number;
  readonly isLowerBound: boolean;
}

/** A kind is null if it is unused, or if the user may not read it. */
export interface Usage {
  readonly services: (Section<ServiceSummary> & Readonly<Record<"instances" | "up" | "missing", number>>) | null;
  readonly elections: Section<HolderSummary> | null;
  readonly locks: Section<HolderSummary> | null;
  readonly partitions: (Section<PartitionsView> & { readonly total: number; readonly unowned: number }) | null;
  readonly transactions: Outcomes | null;
  readonly sagas: Section<SagaSummary> | null;
  readonly entities: Section<EntityTypeRow> | null;
}

const ROWS = 5;
const MAX_ENTITY_REQUESTS = 20;
const MAX_SAGA_KEYS = 2_000;

export async function readUsage(context: Context): Promise<Usage> {
  const [services, elections, locks, partitions, transactions, sagas, entities] = await Promise.all([
    readServices(context).catch(nullIfDenied),
    readHolders(["election"], context),
    readHolders(["lock", "rw", "semaphore"], context),
    readPartitions(context).catch(nullIfDenied),
    readTransactions(context).catch(nullIfDenied),
    readSagas(context),
    readEntities(context).catch(nullIfDenied),
  ]);
  return { services, elections, locks, partitions, transactions, sagas, entities };
}

export function nullIfDenied(error: unknown): null {
  if (hasCode(error, "PERMISSION_DENIED")) return null;
  throw error;
}

async function readServices(context: Context): Promise<Usage["services"]> {
  const { services, missing, isTruncated } = await surveyServices(context);
  const all: ServiceSummary[] = [
    ...missing.map((service) => ({ ...service, instances: 0, up: 0 })),
    ...Array.from(services, ([name, instances]) => ({
      name,
      instances: instances.length,
      up: instances.filter(({ state }) => state === "up").length,
    })),
  ];
  if (all.length === 0) return null;
  const health = ({ up, instances }: ServiceSummary): number => up / Math.max(1, instances);
  return {
    rows: all.sort((a, b) => health(a) - health(b) || (a.name < b.name ? -1 : 1)).slice(0, ROWS),
    count: all.length,
    isLowerBound: isTruncated,
    missing: missing.length,
    instances: all.reduce((sum, { instances }) => sum + instances, 0),
    up: all.reduce((sum, { up }) => sum + up, 0),
  };
}

async function readHolders(kinds: readonly LockKind[], context: Context): Promise<Section<HolderSummary> | null> {
  const all = await Promise.all(kinds.map((kind) => surveyLocks(kind, context).catch(nullIfDenied)));
  const surveys = all.filter((survey) => survey !== null);
  const count = surveys.reduce((sum, survey) => sum + survey.count, 0);
  if (count === 0) return null;
  const rows = surveys.flatMap((survey) => survey.rows).sort((a, b) => b.waiters - a.waiters);
  return { rows: rows.slice(0, ROWS), count, isLowerBound: surveys.some(({ isLowerBound }) => isLowerBound) };
}

async function readPartitions(context: Context): Promise<Usage["partitions"]> {
  const { sets, isTruncated } = await surveyPartitions(context);
  if (sets.length === 0) return null;
  return {
    rows: sets
      .toSorted((a, b) => b.unowned + b.failures.size - a.unowned - a.failures.size)
      .slice(0, ROWS)
      .map(summaryOf),
    count: sets.length,
    isLowerBound: isTruncated,
    total: sets.reduce((sum, { count }) => sum + count, 0),
    unowned: sets.reduce((sum, { unowned }) => sum + unowned, 0),
  };
}

async function readEntities(context: Context): Promise<Usage["entities"]> {
  const limits = { maxRequests: MAX_ENTITY_REQUESTS, withMessages: false };
  const { names, isTruncated } = await listEntityTypes(context, limits);
  if (names.length === 0) return null;
  const rows = await Promise.all(names.slice(0, ROWS).map((name) => entityTypeRow(name, context)));
  return { rows, count: names.length, isLowerBound: isTruncated };
}

async function readSagas(context: Context): Promise<Usage["sagas"]> {
  const [{ store }, { call }] = [context.q, context];
  const summariesOf = async (kind: SagaSummary["kind"]): Promise<SagaSummary[]> => {
    const rows: SagaSummary[] = [];
    for await (const name of listReadable(store, kind, call)) {
      const root = `${kind}/${byteStringOfText(name)}//`;
      const reads = {
        live: getPrefixOp(`${root}l/`, { keysOnly: true, limit: MAX_SAGA_KEYS, maxCount: 0 }),
        stuck: getPrefixOp(`${root}s/`, { countOnly: true, maxCount: MAX_SAGA_KEYS }),
      };
      const { live, stuck } = await readNamed(store, reads, call);
      const inProgress = live.kvs.filter(({ key }) => /\/[af]$/.test(key)).length;
      const isLowerBound = live.more || stuck.count >= MAX_SAGA_KEYS;
      if (rows.push({ kind, name, inProgress, stuck: stuck.count, isLowerBound }) > ROWS) break;
    }
    return rows.some(({ inProgress }) => inProgress > 0) ? await withUnmatched(kind, rows, context) : rows;
  };
  const kinds = await Promise.all((["saga", "tcc"] as const).map((kind) => summariesOf(kind).catch(nullIfDenied)));
  const all = kinds.flatMap((rows) => rows ?? []);
  const isLowerBound = kinds.some((rows) => rows !== null && rows.length > ROWS);
  return all.length === 0 ? null : { rows: all.slice(0, ROWS), count: all.length, isLowerBound };
}

/** A saga that no running definition matches is stuck, although it is stored as in progress. */
async function withUnmatched(
  kind: SagaSummary["kind"],
  rows: readonly SagaSummary[],
  context: Context,
): Promise<SagaSummary[]> {
  const found = await findStuckSagas(kind, "", context);
  return rows.map((row) => {
    const unmatched = found.rows.filter((saga) => saga.unmatched && saga.type === row.name).length;
    const isLowerBound = row.isLowerBound || (unmatched > 0 && found.next !== null);
    return { ...row, inProgress: Math.max(0, row.inProgress - unmatched), stuck: row.stuck + unmatched, isLowerBound };
  });
}

/** The first transaction creates the coordinator ID, also if the audit log is turned off. */
async function readTransactions(context: Context): Promise<Outcomes | null> {
  const found = await readKeys(context.q.store, [REALM_KEY], context.call);
  return found.size === 0 ? null : await readOutcomes(context);
}
