/**
 * The backends that `--endpoints` can name. Each is imported on first use, so that it does not slow the start-up of
 * commands that do not need it.
 */
import type { backendOfUrl } from "../../client/connection/backend-schemes.ts";
import type { TlsOptions } from "../../client/connection/grpc/options.ts";
import type { UserCredentials } from "../../client/connection/remote/options.ts";
import type { BackendOptions } from "../../client/drivers/connect.ts";

/** Maps each client feature to the subcommand that needs it. */
export const FEATURES = {
  lock: "lock",
  readWriteLock: "lock --read/--write",
  election: "elect",
  semaphore: "semaphore",
  counter: "counter",
  services: "template",
  queue: "queue",
} as const;

export type Feature = keyof typeof FEATURES;

export interface BackendSettings extends BackendOptions {
  readonly tls?: TlsOptions;
  /** The name is empty if only a password was given. */
  readonly user?: UserCredentials;
}

export interface BackendEntry {
  readonly title: string;
  /** The URL syntax, as shown in the help. */
  readonly syntax: string;
  readonly features: readonly Feature[];
  /** The client options that do not apply, each with its remedy. */
  readonly rejects: Readonly<Partial<Record<"tls" | "user" | "password", string>>>;
  /** Whether `--password` is valid without `--user`. */
  readonly passwordAlone?: boolean;
  connect(url: string, settings: BackendSettings): Promise<{ close(): Promise<void> }>;
}

const USE_KUBECONFIG = "set it in the kubeconfig file that KUBECONFIG names";

export const BACKENDS: Readonly<
  Record<Exclude<ReturnType<typeof backendOfUrl>, "kafka" | "postgres" | undefined>, BackendEntry>
> = {
  redis: {
    title: "Redis",
    syntax: "redis://host:6379 (rediss:// for TLS)",
    features: ["lock", "election", "semaphore", "counter"],
    rejects: {},
    passwordAlone: true,
    async connect(url, { user, ...options }) {
      const { connect } = await import("../../backends/redis/index.ts");
      return await connect(url, {
        ...options,
        ...(user && { password: user.password }),
        ...(user?.name ? { username: user.name } : {}),
      });
    },
  },
  zookeeper: {
    title: "ZooKeeper",
    syntax: "zookeeper://host1:2181,host2:2181 (zookeepers:// for TLS)",
    features: ["lock", "readWriteLock", "election", "semaphore", "counter"],
    rejects: {},
    async connect(url, { user, ...options }) {
      const { connect } = await import("../../backends/zookeeper/index.ts");
      return await connect(url, { ...options, ...(user && { username: user.name, password: user.password }) });
    },
  },
  consul: {
    title: "Consul",
    syntax: "consul://host:8500 (consuls:// for TLS; --password is the token)",
    features: ["lock", "election", "semaphore", "counter", "services"],
    rejects: { user: "pass the ACL token in QUORATE_PASSWORD or --password" },
    passwordAlone: true,
    async connect(url, { user, ...options }) {
      const { connect } = await import("../../backends/consul/index.ts");
      return await connect(url, { ...options, ...(user && { token: user.password }) });
    },
  },
  kubernetes: {
    title: "Kubernetes",
    syntax: "kubernetes://namespace",
    features: ["lock", "election"],
    rejects: { tls: USE_KUBECONFIG, user: USE_KUBECONFIG, password: USE_KUBECONFIG },
    async connect(url, options) {
      const { connect } = await import("../../backends/kubernetes/index.ts");
      return await connect(url, options);
    },
  },
  rabbitmq: {
    title: "RabbitMQ",
    syntax: "amqp://host:5672/vhost (amqps:// for TLS)",
    features: ["queue"],
    rejects: {},
    async connect(url, { user, ...options }) {
      const { connect } = await import("../../backends/rabbitmq/index.ts");
      return await connect(url, { ...options, ...(user && { username: user.name, password: user.password }) });
    },
  },
};

/** The help section that lists the URLs that a subcommand accepts. */
export function backendsHelp(feature: Feature): string {
  const backends = Object.values(BACKENDS).filter(({ features }) => features.includes(feature));
  const postgres = { title: "PostgreSQL", syntax: "postgres://user@host:5432/database" };
  const lines = [postgres, ...backends].map(({ title, syntax }) => `  ${title.padEnd(12)}${syntax}`);
  return ["", "--endpoints also accepts the URL of another backend:", ...lines].join("\n");
}
