/**
 * The table of subcommands, in the order that the help lists them. Each module is imported only when its subcommand is
 * used, because importing all of them would dominate the run time of a `get`.
 */
import type { Command } from "commander";
import type { Terminal } from "./terminal.ts";

export interface Subcommand {
  readonly name: string;
  readonly summary: string;
  /** The heading under which the help lists the subcommand. */
  readonly group: string;
  readonly load: () => Promise<(program: Command, terminal: Terminal) => void>;
}

type Row = readonly [name: string, summary: string, load: Subcommand["load"]];

const groups: Readonly<Record<string, readonly Row[]>> = {
  "Server:": [
    ["serve", "run a cluster member", async () => (await import("./serve/command.ts")).addServe],
    ["dev", "run a local development cluster", async () => (await import("./dev/command.ts")).addDev],
    [
      "simulate",
      "run deterministic simulations with fault injection",
      async () => (await import("./simulate/command.ts")).addSimulate,
    ],
  ],
  "Keys:": [
    ["get", "read a key or a range of keys", async () => (await import("./commands/kv.ts")).addGet],
    ["put", "write a key", async () => (await import("./commands/kv.ts")).addPut],
    ["del", "delete a key or a range of keys", async () => (await import("./commands/kv.ts")).addDel],
    ["txn", "run a key-value transaction, or manage distributed transactions", loadTxnCommands],
    ["watch", "watch a key or a range of keys for changes", async () => (await import("./commands/watch.ts")).addWatch],
    ["lease", "manage leases, which give keys a TTL", async () => (await import("./commands/lease.ts")).addLease],
    [
      "compaction",
      "discard key history before a revision",
      async () => (await import("./commands/kv.ts")).addCompaction,
    ],
  ],
  "Coordination:": [
    [
      "lock",
      "run a command while holding a distributed lock",
      async () => (await import("./commands/lock.ts")).addLock,
    ],
    [
      "semaphore",
      "run a command while holding semaphore permits",
      async () => (await import("./commands/semaphore.ts")).addSemaphore,
    ],
    [
      "elect",
      "join a leader election, and run a command while leader",
      async () => (await import("./commands/elect.ts")).addElect,
    ],
    ["counter", "read and update distributed counters", async () => (await import("./commands/counter.ts")).addCounter],
    [
      "partitions",
      "list the owners of partitions, or find the owner of a key",
      async () => (await import("./commands/partitions.ts")).addPartitions,
    ],
  ],
  "Queues, tasks and workflows:": [
    ["queue", "send and receive durable messages", async () => (await import("./commands/queue.ts")).addQueue],
    [
      "task",
      "submit, inspect and manage background tasks and workflows",
      async () => (await import("./commands/task.ts")).addTask,
    ],
    ["entity", "list, inspect and erase entities", async () => (await import("./commands/entity.ts")).addEntity],
    [
      "schedule",
      "manage cron and interval schedules for tasks",
      async () => (await import("./commands/schedule.ts")).addSchedule,
    ],
    [
      "worker",
      "run tasks and workflows with handlers from a file",
      async () => (await import("./commands/worker.ts")).addWorker,
    ],
    [
      "workers",
      "list running task workers and queue consumers",
      async () => (await import("./commands/workers.ts")).addWorkers,
    ],
    ["saga", "inspect sagas, and resolve stuck ones", async () => (await import("./commands/saga.ts")).addSaga],
  ],
  "Files:": [
    [
      "files",
      "store large files on disk, GlusterFS, HDFS or S3",
      async () => (await import("./files/command.ts")).addFiles,
    ],
  ],
  "Service discovery:": [
    [
      "services",
      "register, list and drain service instances",
      async () => (await import("./commands/services.ts")).addServices,
    ],
    [
      "template",
      "render config files from keys and services",
      async () => (await import("./commands/template.ts")).addTemplate,
    ],
  ],
  "Administration:": [
    [
      "incidents",
      "list what is stuck or failing, and exit with 1 if anything is",
      async () => (await import("./commands/incidents.ts")).addIncidents,
    ],
    ["ui", "serve the web dashboard", async () => (await import("./ui/command.ts")).addUi],
    ["member", "manage cluster membership", async () => (await import("./commands/member.ts")).addMember],
    [
      "endpoint",
      "check the status, health and data hash of members",
      async () => (await import("./commands/endpoint.ts")).addEndpoint,
    ],
    [
      "backup",
      "save keys, leases, users and roles to a file",
      async () => (await import("./commands/backup.ts")).addBackup,
    ],
    [
      "restore",
      "restore a backup into a cluster or PostgreSQL",
      async () => (await import("./commands/backup.ts")).addRestore,
    ],
    [
      "move",
      "move a whole store to a directory, PostgreSQL or a cluster",
      async () => (await import("./move/command.ts")).addMove,
    ],
    ["unseal", "make the source of a move writable again", async () => (await import("./seal/command.ts")).addUnseal],
    [
      "migrate",
      "create or upgrade the schema in PostgreSQL, or print its SQL",
      async () => (await import("./commands/migrate.ts")).addMigrate,
    ],
    [
      "certs",
      "create a CA and TLS certificates for members and users",
      async () => (await import("./certs/command.ts")).addCerts,
    ],
    [
      "snapshot",
      "save, inspect and restore snapshots, like etcdctl and etcdutl",
      async () => (await import("./commands/snapshot.ts")).addSnapshot,
    ],
    [
      "repair",
      "rebuild a member from damaged data directories",
      async () => (await import("./repair/command.ts")).addRepair,
    ],
    [
      "key-usage",
      "count the stored values that need each encryption key",
      async () => (await import("./commands/key-usage.ts")).addKeyUsage,
    ],
    ["auth", "enable or disable authentication", async () => (await import("./commands/users.ts")).addAuth],
    ["user", "manage users", async () => (await import("./commands/users.ts")).addUser],
    ["role", "manage roles and their permissions", async () => (await import("./commands/users.ts")).addRole],
    ["alarm", "list and disarm alarms", async () => (await import("./commands/alarm.ts")).addAlarm],
    [
      "move-leader",
      "transfer leadership to another member",
      async () => (await import("./commands/move-leader.ts")).addMoveLeader,
    ],
    [
      "completion",
      "print a completion script for bash, zsh or fish",
      async () => (await import("./completion/command.ts")).addCompletion,
    ],
    ["version", "print the CLI and server versions", async () => (await import("./commands/version.ts")).addVersion],
  ],
};

/**
 * Loads `txn`, which runs a transaction in etcdctl's text format, and its subcommands, which manage distributed
 * transactions.
 */
async function loadTxnCommands(): Promise<(program: Command, terminal: Terminal) => void> {
  const [{ addTxn }, { addTransactions }] = await Promise.all([
    import("./commands/kv.ts"),
    import("./commands/transactions.ts"),
  ]);
  return (program, terminal) => {
    addTxn(program, terminal);
    addTransactions(program, terminal);
  };
}

export const subcommands: readonly Subcommand[] = Object.entries(groups).flatMap(([group, rows]) =>
  rows.map(([name, summary, load]) => ({ name, summary, group, load })),
);
