/**
 * The plan for client processes that run the library: their number, operations, timeouts and faults.
 *
 * These workloads are separate modes (`quorate simulate --recipes`, `--work`, `--transactions`), for two reasons. Their
 * runs are longer, because session TTLs are whole seconds. Also, the key-value checkers must know every write, and
 * recipes hide theirs.
 */
import type { RemoteLimits } from "../../../client/connection/remote/options.ts";
import type { Keepalive } from "../client-processes/network-channel.ts";
import type { EntityPlan } from "./entity-plan.ts";
import type { StepsPlan } from "./steps-plan.ts";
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
/** The name of an operation that a client runs in a loop. */
export type OperationName =
  | RecipeName
  | WorkName
  | TransactionName
  | "workflows"
  | "scenarios"
  | "tenants"
  | "outages"
  | "rate limiters"
  | "unique"
  | "groups"
  | "routing"
  | "entities";

/**
 * A human-readable description of each kind of client fault. The names appear in `--list-faults` and in trace files, so
 * they must not change. In them, "way" means a client's network link and "vault" a simulated database.
 */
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
  lateRequests: "a fraction `amount` of writes times out, and arrives only when the application writes again",
  crashVault: "a transaction participant loses power and restarts after `forMs`",
  killVault: "a transaction participant gets SIGKILL and restarts after `forMs`",
  pauseVault: "a transaction participant is paused (SIGSTOP)",
} as const;
export type ClientFaultKind = keyof typeof clientFaultKinds;
/** Faults of the simulated databases (`simulator/cluster/transactions/sim-database.ts`), which plans call vaults. */
export type DatabaseFaultKind = "crashVault" | "killVault" | "pauseVault";

/** The first bit of `ClientFault.members` that stands for a database. The lower bits stand for member slots. */
export const FIRST_DATABASE_BIT = 12;
/** The value of `ClientFault.members` that selects all members and no database. */
export const ALL_MEMBERS_MASK: number = 2 ** FIRST_DATABASE_BIT - 1;

export interface ClientFault {
  readonly kind: ClientFaultKind;
  /** The start time, in ms of simulator time since the run began. */
  readonly at: number;
  readonly forMs: number;
  /** The index of the client process or database. */
  readonly target: number;
  /** A bitmask of the affected hosts. Bit n is the member in slot n, and databases start at `FIRST_DATABASE_BIT`. */
  readonly members: number;
  readonly amount: number;
}

export interface RecipePlan {
  /** The number of client processes. */
  readonly programs: number;
  readonly recipes: readonly OperationName[];
  /** The number of distinct resources per recipe. */
  readonly names: number;
  /** The TTL of the clients' sessions. */
  readonly ttlMs: number;
  /** The maximum pause between two operations. */
  readonly thinkMs: number;
  /** The maximum duration of each step of work while a resource is held. */
  readonly holdMs: number;
  /** The fraction of calls that have a timeout. */
  readonly impatience: number;
  /** Whether the history is compacted periodically. */
  readonly compacts: boolean;
  readonly store: Partial<RemoteLimits>;
  readonly keepalive: Keepalive;
  /** Null if the run uses no queues, tasks or schedules. */
  readonly work: WorkPlan | null;
  /** Null if the run uses no distributed transactions. */
  readonly transactions: TransactionPlan | null;
  /** Absent if the run uses no durable steps. */
  readonly steps?: StepsPlan;
  /** Absent if the run uses no entities. */
  readonly entities?: EntityPlan;
  /** Sorted by start time. */
  readonly faults: readonly ClientFault[];
}

export function isDatabaseFault(kind: ClientFaultKind): kind is DatabaseFaultKind {
  return kind === "crashVault" || kind === "killVault" || kind === "pauseVault";
}

export function describeClientFault({ kind, at, forMs, target, members, amount }: ClientFault): string {
  const facts = [`at ${at.toFixed(1)} ms`];
  if (forMs > 0) facts.push(`for ${forMs.toFixed(1)} ms`);
  if (isDatabaseFault(kind)) return `${kind} ${facts.join(", ")}, vault${target}`;
  facts.push(`client p${target}`, `members ${members.toString(2)}`);
  if (amount !== 0) facts.push(`amount ${amount.toFixed(3)}`);
  return `${kind} of a client ${facts.join(", ")}`;
}
