/** The subjects and loads, and the data that the benchmark's processes exchange. */

export const STORES = ["member", "three", "postgres"] as const;
export const PEERS = ["restate", "workerd"] as const;
export const SUBJECTS: readonly Subject[] = [...STORES, ...PEERS];
export type Subject = (typeof STORES | typeof PEERS)[number];

export const CALL_LOADS = ["one", "hot", "keys", "reads", "hot-ids", "ids", "10k", "100k", "transfers"] as const;
export const SCALE_LOADS = ["alarms", "watchers", "audience", "million"] as const;
export type CallLoad = (typeof CALL_LOADS)[number];
export type ScaleLoad = (typeof SCALE_LOADS)[number];

/** The bundles in the project. */
export const CALLERS_FILE = "callers.mjs";
export const HANDLERS_FILE = "handlers.mjs";

export interface Plan {
  /** The directory in which the packages are installed. */
  readonly project: string;
  readonly subjects: readonly Subject[];
  readonly loads: readonly (CallLoad | ScaleLoad)[];
  readonly rounds: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly keys: number;
  readonly scale: number;
}

/** The keys from `<prefix>0` to `<prefix><count - 1>`. Each state has a counter, and a text of `bytes`. */
export interface Keys {
  readonly prefix: string;
  readonly count: number;
  readonly bytes: number;
}

/** One process's part of some keys: every `of`th, from `index`. */
export interface Share extends Keys {
  readonly index: number;
  readonly of: number;
}

export type Operation = "add" | "addWithId" | "read" | "transfer";

export interface Loops {
  readonly operation: Operation;
  readonly keys: Keys;
  readonly callers: number;
  /** The start of the counted time, in Unix milliseconds. */
  readonly from: number;
  readonly ms: number;
}

export function isStore(subject: Subject): boolean {
  return STORES.some((store) => store === subject);
}
