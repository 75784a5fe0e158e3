/** The loads of `coordination`, and the messages between its processes. */

export const STORES = ["member", "postgres"] as const;
export type Store = (typeof STORES)[number];

export const PEERS = {
  "limiter-redis": { title: "rate-limiter-flexible on Redis", server: "redis" },
  "limiter-postgres": { title: "rate-limiter-flexible on PostgreSQL", server: "postgres" },
  redlock: { title: "redlock", server: "redis" },
  etcd: { title: "etcd's lock service", server: "etcd" },
} as const;
export type Peer = keyof typeof PEERS;
export type ServerKind = Store | (typeof PEERS)[Peer]["server"];

export const PARTITIONS = 1_000;
export const INSTANCES = 1_000;
export const TASKS = 2_000;
/** A limit that no load reaches, in a window that outlasts the benchmark. */
export const QUOTA = { limit: 1e9, windowMs: 3_600_000 } as const;

export interface Load {
  readonly title: string;
  readonly kind: "limiter" | "lock" | "put" | "partitions" | "instances" | "backlog";
  /** Default 1. All are in one process. */
  readonly clients?: number;
  /** Of each client. Default 1. */
  readonly callers?: number;
  /** How many names or keys the calls use in turn. Default 1. */
  readonly names?: number;
  /** The operations that one call counts as. Default 1. */
  readonly operations?: number;
  readonly peers?: readonly Peer[];
  /** Whether another process measures the latency of lone puts beside it. Such a load runs only on PostgreSQL. */
  readonly hasNeighbour?: boolean;
}

const LIMITERS = ["limiter-redis", "limiter-postgres"] as const;
const LOCKS = ["redlock", "etcd"] as const;
const locks = { title: "Locks on many names, 64 callers", kind: "lock", callers: 64, names: Infinity } as const;
const partitions = { title: "A partition's claim and release", kind: "partitions", operations: PARTITIONS } as const;
const puts = { title: "Puts, 64 callers", kind: "put", callers: 64, names: 64 } as const;

export const LOADS: Readonly<Record<string, Load>> = {
  limiter: { title: "One limiter, 8 clients", kind: "limiter", clients: 8, peers: LIMITERS },
  users: {
    title: "Limiters of 100 known users, 64 callers",
    kind: "limiter",
    callers: 64,
    names: 100,
    peers: LIMITERS,
  },
  locks: { ...locks, peers: LOCKS },
  partitions,
  puts,
  instances: { title: "One of 1,000 instances joins and leaves", kind: "instances" },
  lock: { title: "One lock", kind: "lock", peers: LOCKS },
  put: { title: "One put", kind: "put" },
  backlog: { title: "A task of a backlog", kind: "backlog", operations: TASKS },
  "beside-locks": { ...locks, hasNeighbour: true },
  "beside-partitions": { ...partitions, hasNeighbour: true },
  "beside-puts": { ...puts, hasNeighbour: true },
};

export interface Setup {
  readonly library: "quorate" | Peer;
  readonly url: string;
  /** The directory in which the packages are installed. */
  readonly project: string;
}

/** What a load has sent so far. Requests are calls of Quorate's `Store`, or a peer's commands, RPCs or statements. */
export interface Traffic {
  requests: number;
  statements: number;
}

/** One operation on a name. */
export type Call = (name: string) => Promise<unknown>;
/** Connects one client, which ends with `resources`. */
export type Connect = (load: Load, resources: AsyncDisposableStack) => Promise<Call>;

export type Request =
  | { readonly type: "open"; readonly load: Load; readonly name: string }
  | { readonly type: "run"; readonly ms: number; readonly pauseMs?: number }
  | { readonly type: "close" };

export interface RunResponse extends Traffic {
  readonly calls: number;
  readonly ms: number;
  readonly cpuMs: number;
  /** Only of a run with pauses. */
  readonly latencies: readonly number[];
}
