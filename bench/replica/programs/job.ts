/** What the benchmark and its processes share. The modules in this folder can import only types from outside it. */
import { randomBytes } from "node:crypto";

export interface Settings {
  /** The URLs of Quorate's entry points. */
  readonly modules: Readonly<Record<"main" | "replica" | "postgres", string>>;
  /** A file from which PouchDB's packages resolve. */
  readonly peersFrom: string;
  readonly valueBytes: number;
  /** PouchDB's `batch_size`. */
  readonly batchSize: number;
}

export type Job = {
  readonly library: "quorate" | "pouchdb";
  /** The directory of an embedded store, or the URL of a server. */
  readonly store: string;
  /** Leaves PouchDB at its default durability. */
  readonly withoutFsync?: boolean;
} & (
  | { readonly action: "fill"; readonly records: number }
  | { readonly action: "write" }
  | {
      readonly action: "catch-up" | "sync";
      readonly hub: string;
      /** How many the site must have afterwards. */
      readonly records: number;
      /** Forces garbage collections, to find the peak of the live heap. */
      readonly samplesHeap?: boolean;
    }
);

/** The heap's figures are 0 unless the job `samplesHeap`. */
export type Copied = Readonly<
  Record<"ms" | "perSecond" | "rssBeforeMib" | "peakRssMib" | "heapBeforeMib" | "peakHeapMib", number>
>;

/** Writes per second, from one caller and from 32. */
export type WriteRates = Readonly<Record<"one" | "many", number>>;

export type Result<A extends Job["action"]> = A extends "fill" ? null : A extends "write" ? WriteRates : Copied;

/** One library's site. */
export interface Site {
  put(key: string, value: string): Promise<unknown>;
  putAll(records: readonly (readonly [key: string, value: string])[]): Promise<unknown>;
  /** Connects, and copies the hub's records to an empty site. */
  catchUp(hub: string): Promise<unknown>;
  /** Connects, and copies the differences in both directions. */
  sync(hub: string): Promise<unknown>;
  count(): Promise<number>;
  close(): Promise<void>;
}

/** Returns random base64, which has no repetitions. Entropy coding can still save a quarter. */
export function randomText(bytes: number): string {
  return randomBytes(bytes).toString("base64").slice(0, bytes);
}
