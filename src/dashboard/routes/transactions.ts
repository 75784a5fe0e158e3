/** Defines the routes that list unfinished distributed transactions, and list, show and retry stuck sagas. */
import type { Entry, Quorate, SagaStatus, SagaType, TransactionView } from "../../index.ts";
import { required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Action, action, type NoInput, type Query, query } from "../route.ts";
import { escapeBytes, unescapeBytes } from "./escaped-bytes.ts";
import type { Paged } from "./key-tree.ts";

export interface SagaName {
  readonly kind: "saga" | "tcc";
  readonly type: string;
  readonly id: string;
}

interface StuckSaga extends SagaName {
  readonly reason: string | null;
  readonly startedAt: number;
}

const KIND = required(is.oneOf("saga", "tcc"));
const SAGA: Spec<SagaName> = { kind: KIND, type: required(is.text), id: required(is.text) };
const MAX_ROWS = 100;
/** Sagas have no index by state, so a page examines a limited number of keys. */
const MAX_SCANNED = 5_000;

export const listTransactions: Query<NoInput, { rows: TransactionView[]; total: number }> = query(
  {},
  async (_input, { q, call }) => {
    const all = await q.transactions.list(call);
    return { rows: all.slice(0, MAX_ROWS), total: all.length };
  },
);

export const listStuckSagas: Query<{ kind: SagaName["kind"]; cursor?: string }, Paged<StuckSaga>> = query(
  { kind: KIND, cursor: is.text },
  async ({ kind, cursor = "" }, { q, call }) => {
    const rows: StuckSaga[] = [];
    let scanned = 0;
    for await (const entry of q.kv.namespace(`${kind}/`).range({ from: unescapeBytes(cursor) }, call)) {
      if (rows.length === MAX_ROWS || scanned++ === MAX_SCANNED) return { rows, next: escapeBytes(entry.keyBytes) };
      const name = nameIfStuck(kind, entry);
      if (name === null) continue;
      const status = await typeOf(q, name).handle(name.id).status(call);
      if (status?.state === "stuck") rows.push({ ...name, reason: status.reason, startedAt: status.startedAt });
    }
    return { rows, next: null };
  },
);

export const getSaga: Query<SagaName, SagaStatus<unknown> | null> = query(SAGA, (name, { q, call }) =>
  typeOf(q, name).handle(name.id).status(call),
);

export const retrySaga: Action<SagaName, null> = action(SAGA, async (name, { q, call, connection }) => {
  const by = connection?.options.user?.name ?? "dashboard";
  await typeOf(q, name).operations.retry(name.id, { ...call, by, reason: "retried in the dashboard" });
  return null;
});

function typeOf(q: Quorate, { kind, type }: SagaName): SagaType<unknown, unknown> {
  return (kind === "tcc" ? q.tcc : q.sagas).type(type);
}

function nameIfStuck(kind: SagaName["kind"], entry: Entry): SagaName | null {
  const [, type, id] = /^(.+?)\/\/r\/(.+)$/s.exec(entry.key) ?? [];
  if (type === undefined || id === undefined) return null;
  try {
    return entry.json<{ state: unknown }>().state === "stuck" ? { kind, type, id: decodeURIComponent(id) } : null;
  } catch {
    // The value is not a saga record, but application data under a similar key.
    return null;
  }
}
