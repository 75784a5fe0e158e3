/** The subjects, and the data that the benchmark's processes exchange. */

export interface Subject {
  readonly name: string;
  readonly engine: "quorate" | "restate" | "dbos";
  readonly server: "member" | "restate" | "postgres";
  /** The name of the subject to compare with. */
  readonly peer?: string;
  readonly typeOptions?: { readonly steps?: { readonly recordStart: boolean } };
}

const NO_START = { steps: { recordStart: false } };

export const SUBJECTS: readonly Subject[] = [
  { name: "member", engine: "quorate", server: "member", peer: "restate" },
  { name: "member-no-start", engine: "quorate", server: "member", peer: "restate", typeOptions: NO_START },
  { name: "restate", engine: "restate", server: "restate" },
  { name: "postgres", engine: "quorate", server: "postgres", peer: "dbos" },
  { name: "postgres-no-start", engine: "quorate", server: "postgres", peer: "dbos", typeOptions: NO_START },
  { name: "dbos", engine: "dbos", server: "postgres" },
];

/** The bundle of callers.ts, in the project. */
export const CALLERS_FILE = "callers.mjs";

export interface Load {
  readonly name: "five" | "wait" | "long" | "fan";
  /** Without it, a run is a single workflow. */
  readonly callers?: number;
}

export interface Plan {
  /** The directory in which the packages are installed. */
  readonly project: string;
  readonly subjects: readonly Subject[];
  readonly loads: readonly Load[];
  readonly rounds: number;
  readonly seconds: number;
  readonly warmUp: number;
  /** The number of steps of `long`, and of children of `fan`. */
  readonly size: number;
}

export interface Ports {
  readonly client: number;
  readonly admin: number;
  readonly peer: number;
  /** Where Restate calls the handlers. */
  readonly handlers: number;
}

export interface RunRequest {
  readonly load: Load;
  readonly seconds: number;
  readonly minWorkflows: number;
}

export interface Timing {
  readonly latencies: readonly number[];
  readonly ms: number;
}

export function httpUrl(port: number): string {
  return `http://127.0.0.1:${port}`;
}

export function postgresUrl(port: number): string {
  return `postgres://postgres@127.0.0.1:${port}/postgres`;
}
