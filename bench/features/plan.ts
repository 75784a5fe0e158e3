/** The loads, and the data that the benchmark's processes exchange. */

export const STORES = ["postgres", "member"] as const;
export type Store = (typeof STORES)[number];

/** The bundle of instance.ts, in the project. */
export const PROGRAM_FILE = "instance.mjs";

export type Loop = "children" | "replies" | "sleeps";
export type Workload = Loop | "parents" | "backlog" | "keys" | "rate" | "dependency" | "steady" | "bulk" | "list";
export type LoadName = Workload | `${Loop}-3` | "children-long";

export interface Load {
  readonly workload: Workload;
  /** The iterations of a loop, or the number of tasks. */
  readonly size: number;
  /** The processes besides the caller's, each with a worker. */
  readonly others?: number;
  /** The load of DBOS to compare with. It runs a workflow in its caller, so further processes would have nothing to do. */
  readonly peerLoad?: LoadName;
}

export const LOADS: Readonly<Record<LoadName, Load>> = {
  children: { workload: "children", size: 600, peerLoad: "children" },
  "children-long": { workload: "children", size: 1_800, peerLoad: "children-long" },
  "children-3": { workload: "children", size: 600, others: 2, peerLoad: "children" },
  parents: { workload: "parents", size: 1_920, peerLoad: "parents" },
  replies: { workload: "replies", size: 600, peerLoad: "replies" },
  "replies-3": { workload: "replies", size: 600, others: 2, peerLoad: "replies" },
  sleeps: { workload: "sleeps", size: 600, peerLoad: "sleeps" },
  "sleeps-3": { workload: "sleeps", size: 600, others: 2, peerLoad: "sleeps" },
  backlog: { workload: "backlog", size: 20_000 },
  keys: { workload: "keys", size: 4_000 },
  rate: { workload: "rate", size: 4_000 },
  dependency: { workload: "dependency", size: 2_000 },
  steady: { workload: "steady", size: 1_000, others: 1 },
  bulk: { workload: "bulk", size: 10_000 },
  list: { workload: "list", size: 100_000 },
};

export interface Setup {
  readonly engine: "quorate" | "dbos";
  readonly url: string;
  readonly workload: Workload;
  readonly isCaller: boolean;
}

/** Runs `work` as one row of the table, whose figures are divided by `items`. */
export type Measure = (row: string, items: number, work: () => Promise<unknown>) => Promise<void>;

export interface Engine {
  /** Runs the workload once, and checks its results. */
  run(size: number, measure: Measure): Promise<void>;
  /** Quorate's revision, or NaN. */
  commits(): Promise<number>;
}

/** What a process has sent and received through `pg`. */
export interface Traffic {
  readonly statements: number;
  readonly bytes: number;
}

export type Request = "traffic" | "continue" | { readonly size: number };

/** The caller waits for "continue" after the first two. */
export type Progress =
  | { readonly type: "begin"; readonly commits: number }
  | {
      readonly type: "end";
      readonly row: string;
      readonly items: number;
      readonly ms: number;
      readonly commits: number;
    }
  | { readonly type: "done" };

export const TEXT: string = "x".repeat(80);
export const SLEEP_MS = 30;
/** The workflows of `parents`, and the duration of each child. */
export const PARENTS = 32;
export const CHILD_MS = 50;

/** Measures `PARENTS` concurrent workflows, which share about `size` children. */
export function measureParents(
  size: number,
  measure: Measure,
  run: (count: number) => Promise<unknown>,
): Promise<void> {
  const count = Math.ceil(size / PARENTS);
  return measure("parents", PARENTS * count, () => Promise.all(Array.from({ length: PARENTS }, () => run(count))));
}
