/** Defines the routes that list unfinished distributed transactions, and list, show, retry and cancel stuck sagas. */
import type { CallOptions, Entry, Kv, Quorate, SagaStatus, SagaType, TransactionView } from "../../index.ts";
import { invalidArgument, required, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Action, action, type Query, query } from "../route.ts";
import { escapeBytes, unescapeBytes } from "./escaped-bytes.ts";
import type { Paged } from "./key-tree.ts";
import { type Outcomes, readOutcomes } from "./outcomes.ts";

export interface SagaName {
  readonly kind: "saga" | "tcc";
  readonly type: string;
  readonly id: string;
}

interface StuckSaga extends SagaName {
  readonly reason: string | null;
  readonly startedAt: number;
  readonly unmatched: boolean;
}

const KIND = required(is.oneOf("saga", "tcc"));
const SAGA: Spec<SagaName> = { kind: KIND, type: required(is.text), id: required(is.text) };
const MAX_ROWS = 100;
/** Sagas have no index by state, so a page examines a limited number of keys. */
const MAX_SCANNED = 5_000;
/** Whether a definition matches is the same for all sagas of a shape, so this many that are not stuck clear the rest. */
const MAX_PROBES = 3;

/** With `outcomes`, it reads the audit log instead. The list asks participants, and must not delay naming one that hangs. */
export const listTransactions: Query<
  { outcomes?: boolean },
  { rows: TransactionView[]; total: number; outcomes?: Outcomes }
> = query({ outcomes: is.boolean }, async ({ outcomes }, context) => {
  if (outcomes === true) return { rows: [], total: 0, outcomes: await readOutcomes(context) };
  const all = await context.q.transactions.list(context.call);
  return { rows: all.slice(0, MAX_ROWS), total: all.length };
});

export const listStuckSagas: Query<{ kind: SagaName["kind"]; cursor?: string }, Paged<StuckSaga>> = query(
  { kind: KIND, cursor: is.text },
  async ({ kind, cursor = "" }, { q, call }) => {
    const lookUp = async (name: SagaName): Promise<StuckSaga[]> => {
      const {
        state,
        reason,
        startedAt,
        unmatched = false,
      } = await typeOf(q, name).handle(name.id).printableStatus(false, call);
      return state === "stuck" ? [{ ...name, reason, startedAt, unmatched }] : [];
    };
    const stuck: SagaName[] = [];
    const owned = new Set<string>();
    const probes = new Map<string, number | "stuck">();
    let [scanned, next] = [0, null as string | null];
    for await (const entry of withoutChunks(q.kv.namespace(`${kind}/`), unescapeBytes(cursor), call)) {
      if (stuck.length === MAX_ROWS || scanned++ === MAX_SCANNED) {
        next = escapeBytes(entry.keyBytes);
        break;
      }
      // A type's owner keys sort before its records.
      if (entry.key.endsWith("/o")) owned.add(entry.key.slice(0, -2).replace("//l/", "//r/"));
      const saga = owned.has(entry.key) ? null : unfinishedSaga(kind, entry);
      if (saga === null) continue;
      const group = `${saga.name.type}//${saga.shape}`;
      const probed = probes.get(group) ?? 0;
      if (!saga.isStuck && probed !== "stuck" && probed < MAX_PROBES) {
        probes.set(group, (await lookUp(saga.name)).length > 0 ? "stuck" : probed + 1);
      }
      if (saga.isStuck || probes.get(group) === "stuck") stuck.push(saga.name);
    }
    return { rows: (await Promise.all(stuck.map(lookUp))).flat(), next };
  },
);

export const getSaga: Query<SagaName, SagaStatus<unknown> | null> = query(SAGA, (name, { q, call }) =>
  typeOf(q, name).handle(name.id).printableStatus(false, call),
);

export const retrySaga: Action<SagaName, null> = action(SAGA, async (name, { q, call, connection }) => {
  const by = connection?.options.user?.name ?? "dashboard";
  await typeOf(q, name).operations.retry(name.id, { ...call, by, reason: "retried in the dashboard" });
  return null;
});

export const cancelSaga: Action<SagaName, null> = action(SAGA, async (name, { q, call }) => {
  if (
    await typeOf(q, name)
      .handle(name.id)
      .cancel({ ...call, reason: "cancelled in the dashboard" })
  )
    return null;
  throw invalidArgument(`the saga ${name.id} is past its pivot or finished, so it cannot be cancelled: see its reason`);
});

/** Yields the entries that start at `from`, without fetching the chunks of large outputs. */
async function* withoutChunks(kv: Kv, from: Uint8Array | string, call: CallOptions): AsyncGenerator<Entry> {
  for await (const { key, keyBytes } of kv.range({ from }, { ...call, keysOnly: true, limit: MAX_SCANNED + 1 })) {
    const [, type] = /^(.+?)\/\/v\//s.exec(key) ?? [];
    if (type === undefined || key.includes("\ufffd")) continue;
    yield* kv.range({ from, to: keyBytes }, call);
    return yield* withoutChunks(kv, `${type}//w`, call);
  }
  yield* kv.range({ from }, call);
}

function typeOf(q: Quorate, { kind, type }: SagaName): SagaType<unknown, unknown> {
  return (kind === "tcc" ? q.tcc : q.sagas).type(type);
}

function unfinishedSaga(
  kind: SagaName["kind"],
  entry: Entry,
): { name: SagaName; shape: string; isStuck: boolean } | null {
  const [, type, id] = /^(.+?)\/\/r\/(.+)$/s.exec(entry.key) ?? [];
  if (type === undefined || id === undefined) return null;
  try {
    const { state, shape } = entry.json<{ state: string; shape: string }>();
    if (!["stuck", "running", "compensating"].includes(state) || typeof shape !== "string") return null;
    return { name: { kind, type, id: decodeURIComponent(id) }, shape, isStuck: state === "stuck" };
  } catch {
    // The value is not a saga record, but application data under a similar key.
    return null;
  }
}
