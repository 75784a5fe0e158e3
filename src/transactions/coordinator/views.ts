/** What operators see of a transaction, and the list of unfinished ones that the coordinator's keys give. */

import type { KeyValue } from "../../shared/wire/kv.ts";
import { KV, parseTransactionName, transactionName } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import { BRANCHES } from "../store/layout.ts";
import {
  type AuditEntry,
  OWNERS,
  type RecordedVote,
  SLOTS,
  type SlotRecord,
  slotKey,
  slotRecordOf,
} from "./records.ts";
import type { RestoredLog } from "./restored-log.ts";

/**
 * The state of a transaction:
 *
 * - `preparing`: slow to prepare, and not yet decided
 * - `committing`: the commit is decided, but not yet applied by every participant
 * - `prepared`: prepared in this store, and waiting for the coordinator's decision
 * - `committed`, `aborted`: finished, with this recorded outcome
 * - `unknown`: the outcome is not known
 */
export type TransactionState = "preparing" | "committing" | "prepared" | "committed" | "aborted" | "unknown";

/** A distributed transaction as recorded in the store. */
export interface TransactionView {
  readonly name: TransactionName;
  readonly state: TransactionState;
  /** Start time, or end time of a finished transaction, in Unix milliseconds; null if unknown. */
  readonly at: number | null;
  /** Votes by participant name. */
  readonly votes: Readonly<Record<string, RecordedVote>>;
  /** Participants that have not acknowledged the decision. */
  readonly waiting: readonly string[];
  /** Lease ID of the coordinating process, in hexadecimal; null if there is no longer a coordinator. */
  readonly owner: string | null;
  readonly ownerLives: boolean;
  /** Whether the coordinator, recovery or an operator made the decision; null if the transaction is unfinished. */
  readonly by: AuditEntry["by"] | null;
  /** The reason recorded with the decision. For a transaction that a restore has left in doubt, how to resolve it. */
  readonly note: string;
  /** Set for a three-phase transaction, which has no `owner`. */
  readonly protocol?: "3pc";
  /** For a three-phase transaction, the state of each participant's record, or the reason why it is not known. */
  readonly participants?: Readonly<
    Record<
      string,
      | "prepared"
      | "preCommitted"
      | "preAborted"
      | "committed"
      | "aborted"
      | "fenced"
      | "none"
      | "unreachable"
      | "unregistered"
    >
  >;
}

export function emptyView(name: TransactionName): TransactionView {
  const defaults = { votes: {}, waiting: [], owner: null, ownerLives: false, by: null, note: "" };
  return { name, state: "unknown", at: null, ...defaults };
}

/** The transactions that this store coordinates. */
export function ownViews(
  realm: string,
  slots: readonly KeyValue[],
  owners: readonly KeyValue[],
  branches: readonly KeyValue[],
): readonly TransactionView[] {
  const alive = new Set(owners.map(({ key }) => key.slice(OWNERS.length)));
  const views = slots.flatMap((kv) => viewOf(realm, kv.key.slice(SLOTS.length), slotRecordOf(kv), alive) ?? []);
  const known = new Set(views.map(({ name }) => name));
  for (const { key } of branches) {
    const name = key.slice(BRANCHES.length);
    const parts = parseTransactionName(name);
    if (parts?.realm !== realm || known.has(name)) continue;
    const slot = slots.find((kv) => kv.key === slotKey(parts.slot));
    const owner = slot === undefined ? null : slotRecordOf(slot).owner;
    views.push({ ...preparedView(name, [KV]), owner, ownerLives: owner !== null && alive.has(owner) });
  }
  return views;
}

/** The transactions of the store that this one was restored from. */
export function restoredViews(log: RestoredLog, branches: readonly KeyValue[]): readonly TransactionView[] {
  const decided = log.slots.flatMap(
    ({ realm, slot, kv }) => viewOf(realm, slot, { ...slotRecordOf(kv), owner: null }, new Set()) ?? [],
  );
  const inStore = branches.map(({ key }) => ({ name: key.slice(BRANCHES.length), participant: KV }));
  const found = [...inStore, ...log.branches].filter(
    ({ name }) => log.isInherited(name) && !decided.some((view) => view.name === name),
  );
  const undecided = [...Map.groupBy(found, ({ name }) => name)].map(([name, prepared]) => ({
    ...preparedView(
      name,
      prepared.map(({ participant }) => participant),
    ),
    note:
      "the store was restored without this decision. If the original store still runs, only it may decide. " +
      `Otherwise check every participant, and run: quorate txn resolve ${name} --commit (or --abort)`,
  }));
  return [...decided, ...undecided];
}

function preparedView(name: TransactionName, waiting: readonly string[]): TransactionView {
  const votes = Object.fromEntries(waiting.map((participant) => [participant, "yes" as const]));
  return { ...emptyView(name), state: "prepared", votes, waiting };
}

/** Returns the view of the slot's current transaction, or null if the slot has none to list. */
function viewOf(
  realm: string,
  slot: string,
  { durable, about, owner, committed }: SlotRecord,
  alive: ReadonlySet<string>,
): TransactionView | null {
  const { decision } = durable;
  const epoch = decision?.epoch ?? about?.epoch ?? 0;
  if (epoch === 0 || (decision === null && (epoch <= committed || owner === null))) return null;
  return {
    ...emptyView(transactionName({ realm, slot, epoch })),
    state: decision === null ? "preparing" : "committing",
    at: about?.since ?? null,
    votes: about?.votes ?? {},
    waiting: decision?.participants ?? [],
    owner,
    ownerLives: owner !== null && alive.has(owner),
  };
}
