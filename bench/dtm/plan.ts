/** The data that the benchmark's processes exchange. */

export const SERVICES = ["east", "west"] as const;
export type Service = (typeof SERVICES)[number];

/** What a transfer adds to the caller's row in each service. */
export const AMOUNTS: Readonly<Record<Service, number>> = { east: -1, west: 1 };
export const MAX_CALLERS = 128;
export const SECRET = "a secret for this benchmark";
/** The port of the services' databases. All ports are free in a new namespace. */
export const DATA_PORT = 24_990;

export interface Load {
  readonly name: "transfer" | "saga";
  readonly callers: number;
}

export interface Plan {
  /** The directory in which the package is installed. */
  readonly project: string;
  /** The directory of DTM's Go module, which has its SQL schema. */
  readonly dtmSources: string;
  readonly store: "embedded" | "postgres";
  readonly loads: readonly Load[];
  readonly rounds: number;
  readonly seconds: number;
  readonly warmUp: number;
  readonly check: boolean;
}

export interface Subject {
  readonly engine: "quorate" | "dtm";
  readonly store: Plan["store"];
  /** `server` is the member or DTM, which also use the next two ports. `postgres` is the coordinator's store. */
  readonly ports: Readonly<Record<"server" | "postgres" | Service, number>>;
}

export interface RunRequest {
  readonly load: Load;
  readonly seconds: number;
}

export interface Timing {
  readonly latencies: readonly number[];
  readonly ms: number;
}

export function httpUrl(port: number): string {
  return `http://127.0.0.1:${port}`;
}

export function postgresUrl(port: number, database = "postgres"): string {
  return `postgres://postgres@127.0.0.1:${port}/${database}`;
}

export function databaseOf({ engine }: Subject, service: Service): string {
  return `${engine}_${service}`;
}
