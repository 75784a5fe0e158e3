/**
 * Programs that use the library: how many, what of it, how patient they are, and what befalls them. Kinds of plans of their
 * own (`quorate simulate --recipes`, `--work`, `--transactions`), not a part of every plan: such runs last longer, since
 * sessions live for whole seconds, and the checkers of plain calls know every write that is made, which recipes hide.
 */
import type { RemoteLimits } from "../../../client/connection/remote/options.ts";
import type { Keepalive } from "../client-processes/network-channel.ts";
import type { TransactionName, TransactionPlan } from "./transaction-plan.ts";
import type { WorkName, WorkPlan } from "./work-plan.ts";

export const recipeNames = [
  "mutex",
  "multi-lock",
  "read-write lock",
  "semaphore",
  "election",
  "ranked election",
  "counter",
  "high-rate counter",
  "atomic value",
  "barrier",
  "double barrier",
  "latch",
  "ids",
] as const;
export type RecipeName = (typeof recipeNames)[number];
/** What a program does again and again. */
export type OperationName = RecipeName | WorkName | TransactionName;

/** In words, for people: what each kind does. */
export const clientFaultKinds = {
  crash: "the application's machine loses power and restarts after `forMs`",
  kill: "the application gets SIGKILL and restarts after `forMs`",
  pause: "the application is paused (SIGSTOP) while its clock keeps running",
  freeze: "the application and its clock are paused, as in a suspended VM",
  cutOff: "traffic between the application and some members is dropped",
  cutAtDecision: "as cutOff, just before (`amount` 0) or after (1) the next commit decision is stored",
  splitAtRecord: "applications and participants are split in two, `amount` 3PC record writes from now",
  slowWay: "latency between the application and some members is up to `amount` ms",
  resetWays: "the application's connections are reset",
  forgottenWays: "the application's connections silently drop all traffic",
  clockRate: "the application's clock runs at `amount` times normal speed",
  appliedWithError: "a fraction `amount` of writes is applied but returns an error such as NOSPACE",
  quotaExceeded: "writes return NOSPACE as on a full etcd: those in flight are applied, later ones are not",
  crashVault: "a transaction participant loses power and restarts after `forMs`",
  killVault: "a transaction participant gets SIGKILL and restarts after `forMs`",
  pauseVault: "a transaction participant is paused (SIGSTOP)",
} as const;
export type ClientFaultKind = keyof typeof clientFaultKinds;
/** Those of participants of transactions that are no stores (`simulator/cluster/transactions/sim-database.ts`). */
export type DatabaseFaultKind = "crashVault" | "killVault" | "pauseVault";

/** Of clusters that are never so large. */
export const FIRST_DATABASE_BIT = 12;
/** The value of `ProgramFault.members` for all members and no vault. */
export const ALL_MEMBERS_MASK: number = 2 ** FIRST_DATABASE_BIT - 1;

export interface ClientFault {
  readonly kind: ClientFaultKind;
  /** Milliseconds of true time since the start. */
  readonly at: number;
  readonly forMs: number;
  /** Which program, or vault. */
  readonly target: number;
  /** Which members: bit n stands for slot n. Vaults have the bits from `FIRST_VAULT_BIT` on. */
  readonly members: number;
  readonly amount: number;
}

export interface RecipePlan {
  readonly programs: number;
  readonly recipes: readonly OperationName[];
  /** Resources of each kind. */
  readonly names: number;
  /** Of the programs' sessions. */
  readonly ttlMs: number;
  /** Longest pause between two uses, and longest time that something is held. */
  readonly thinkMs: number;
  readonly holdMs: number;
  /** The share of waits that are given up when it takes too long. */
  readonly impatience: number;
  /** Old revisions are forgotten now and then. */
  readonly compacts: boolean;
  readonly store: Partial<RemoteLimits>;
  readonly keepalive: Keepalive;
  /** Null: no queues, tasks and schedules. */
  readonly work: WorkPlan | null;
  /** Null: no transactions over several places. */
  readonly transactions: TransactionPlan | null;
  /** By time. */
  readonly faults: readonly ClientFault[];
}

export function isDatabaseFault(kind: ClientFaultKind): kind is DatabaseFaultKind {
  return kind === "crashVault" || kind === "killVault" || kind === "pauseVault";
}

export function describeClientFault({ kind, at, forMs, target, members, amount }: ClientFault): string {
  const facts = [`at ${at.toFixed(1)} ms`];
  if (forMs > 0) facts.push(`for ${forMs.toFixed(1)} ms`);
  if (isDatabaseFault(kind)) return `${kind} ${facts.join(", ")}, vault${target}`;
  facts.push(`program p${target}`, `members ${members.toString(2)}`);
  if (amount !== 0) facts.push(`amount ${amount.toFixed(3)}`);
  return `${kind} of a program ${facts.join(", ")}`;
}
