/** The subjects, and the data that the benchmark's processes exchange. */

export interface Subject {
  readonly name: string;
  readonly engine: "quorate" | "restate" | "dbos";
  readonly server: "member" | "restate" | "postgres";
  /** The name of the subject to compare with. */
  readonly peer?: string;
  readonly typeOptions?: { readonly steps?: { readonly recordStart: boolean } };
  /** Whether a workflow starts in its caller: with `run()`, or on DBOS without a queue. */
  readonly isInCaller?: boolean;
  /** Whether its server is `ROUND_TRIP_MS` away from its callers and handlers. */
  readonly isRemote?: boolean;
  /** Whether it runs the package of `--against`. */
  readonly isBaseline?: boolean;
}

export const ROUND_TRIP_MS = 1;

const NO_START = { steps: { recordStart: false } };
const POSTGRES = { engine: "quorate", server: "postgres" } as const;
const DBOS = { engine: "dbos", server: "postgres" } as const;

export const SUBJECTS: readonly Subject[] = [
  { name: "member", engine: "quorate", server: "member", peer: "restate" },
  { name: "member-no-start", engine: "quorate", server: "member", peer: "restate", typeOptions: NO_START },
  { name: "member-run", engine: "quorate", server: "member", peer: "restate", isInCaller: true },
  { name: "restate", engine: "restate", server: "restate" },
  { ...POSTGRES, name: "postgres", peer: "dbos-queue" },
  { ...DBOS, name: "dbos-queue" },
  { ...POSTGRES, name: "postgres-run", peer: "dbos", isInCaller: true },
  { ...POSTGRES, name: "postgres-no-start", peer: "dbos", isInCaller: true, typeOptions: NO_START },
  { ...DBOS, name: "dbos", isInCaller: true },
  { name: "member-1ms", engine: "quorate", server: "member", peer: "restate-1ms", isRemote: true },
  { name: "restate-1ms", engine: "restate", server: "restate", isRemote: true },
  { ...POSTGRES, name: "postgres-1ms", peer: "dbos-queue-1ms", isRemote: true },
  { ...DBOS, name: "dbos-queue-1ms", isRemote: true },
  { ...POSTGRES, name: "postgres-run-1ms", peer: "dbos-1ms", isInCaller: true, isRemote: true },
  { ...DBOS, name: "dbos-1ms", isInCaller: true, isRemote: true },
];

/** The bundle of callers.ts, in the project. */
export const CALLERS_FILE = "callers.mjs";

export const REPEATED_LOADS = ["task", "five", "wait", "late"] as const;
export const SINGLE_LOADS = ["long", "fan", "children", "requests"] as const;

export interface Load {
  readonly name: (typeof REPEATED_LOADS | typeof SINGLE_LOADS)[number];
  /** Without it, a run is a single workflow. */
  readonly callers?: number;
}

export interface Plan {
  /** The directory in which the packages are installed. */
  readonly project: string;
  /** The same for the package of `--against`. */
  readonly baseline: string;
  readonly subjects: readonly Subject[];
  readonly loads: readonly Load[];
  readonly rounds: number;
  readonly seconds: number;
  readonly warmUp: number;
  /** The number of steps, children or requests in a single workflow. */
  readonly size: number;
}

export interface Ports {
  readonly client: number;
  readonly admin: number;
  readonly peer: number;
  /** Where Restate calls the handlers. */
  readonly handlers: number;
  readonly echo: number;
  /** How far above each port its proxy listens (`link.ts`), or 0 without proxies. */
  readonly proxyOffset: number;
}

/** Returns the port to connect to, in order to reach one that is across the subject's link. */
export function routeTo(ports: Ports, name: "client" | "handlers" | "echo"): number {
  return ports[name] + ports.proxyOffset;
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
