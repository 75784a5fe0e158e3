/**
 * Transaction names. A name identifies the coordinating store, the coordinator's log slot, and the transaction within
 * that slot. From the name of a prepared branch, recovery can tell whether it belongs to this cluster and where its
 * outcome is recorded.
 *
 *     quorate-<realm>-<lease>-<number>-<epoch>
 *              │        └─ slot ─┘       └ base 36
 *              └ the coordinator ID: 16 hexadecimal digits, generated once per coordinating store
 */

import { assert } from "../errors.ts";
import { type Rule } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";
import type { LeaseId } from "../shared/wire/kv.ts";
import type { TransactionName } from "./participant.ts";

/**
 * The prefix of every transaction name. It distinguishes Quorate's branches from those of other transaction managers.
 */
export const TRANSACTION_PREFIX = "quorate-";

/** The components of a two-phase transaction's name. */
export interface NameParts {
  /** The ID of the coordinating store (see `CoordinatorId`). */
  readonly realm: string;
  /** `<lease>-<number>`. */
  readonly slot: string;
  readonly epoch: number;
}

/**
 * Matches the name of a two-phase transaction. The slot number has up to 8 digits, because a long-lived session with
 * bursty load can exhaust 5 digits within days.
 */
const NAME = /^quorate-([0-9a-f]{16})-([0-9a-f]{1,16}-[0-9a-z]{1,8})-([0-9a-z]{1,9})$/;
const MAX_NAME_LENGTH = 60;

export function slotName(lease: LeaseId, number: number): string {
  return `${lease.toString(16)}-${number.toString(36)}`;
}

/** The lease of the session that opened a slot. */
export function leaseOfSlot(slot: string): string {
  return slot.slice(0, slot.indexOf("-"));
}

export function transactionName({ realm, slot, epoch }: NameParts): TransactionName {
  const name = `${TRANSACTION_PREFIX}${realm}-${slot}-${epoch.toString(36)}`;
  assert(NAME.test(name) && name.length <= MAX_NAME_LENGTH, `invalid transaction name ${name}`);
  return name;
}

/** Parses a two-phase transaction's name. Returns null if the name has another format. */
export function parseTransactionName(name: string): NameParts | null {
  const [, realm, slot, epoch] = NAME.exec(name) ?? [];
  if (realm === undefined || slot === undefined || epoch === undefined) return null;
  return { realm, slot, epoch: Number.parseInt(epoch, 36) };
}

/**
 * Matches the name of a three-phase transaction. These names never match `NAME`, so two-phase recovery in every release
 * ignores their branches.
 */
const THREE_PHASE = /^quorate-3pc-([0-9a-f]{16})-[0-9a-z]{1,13}-[0-9a-z]{1,11}$/;

/** @param client a random number that identifies the coordinating client */
export function threePhaseName(realm: string, client: bigint, number: number): TransactionName {
  return `${TRANSACTION_PREFIX}3pc-${realm}-${client.toString(36)}-${number.toString(36)}`;
}

/** Whether `threePhaseName` returned this name for the client. */
export function isThreePhaseOf(name: string, client: bigint): boolean {
  return isThreePhase(name) && name.split("-").at(-2) === client.toString(36);
}

export function isThreePhase(name: string): boolean {
  return THREE_PHASE.test(name);
}

/** Returns the coordinator ID in a two-phase or three-phase transaction name, or null if the name is invalid. */
export function realmOf(name: string): string | null {
  return THREE_PHASE.exec(name)?.[1] ?? parseTransactionName(name)?.realm ?? null;
}

/** The participant name of the coordinator's own store. */
export const KV = "kv";

/** Matches valid participant names. */
const PARTICIPANT = /^[a-zA-Z0-9\-_./]{1,60}$/;

export function isParticipantName(name: unknown): name is string {
  return typeof name === "string" && PARTICIPANT.test(name);
}

export const participantName: Rule = is.matching(PARTICIPANT, '1 to 60 letters, digits, "-", "_", "." or "/"');

export const validParticipant: Rule = is.objectWith(
  "a participant, such as postgres() returns",
  "name",
  "begin",
  "commit",
  "abort",
);
