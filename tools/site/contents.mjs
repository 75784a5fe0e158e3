// The site's table of contents. Every page must be listed, or the build fails.
//
// An entry is a path in the repository, or a [label, path] pair. The default label is the page's title. A group has a
// label and `items`, and is collapsed unless it is `open`. If it names an `index` page, each row of the table on that
// page becomes a subgroup.

const guides = (...names) => names.map((name) => `docs/guide/${name}.md`);

export const CONTENTS = [
  {
    label: "Getting started",
    open: true,
    items: [
      ["Overview", "README.md"],
      ["Tutorial", "docs/tutorial.md"],
      "docs/concepts.md",
      ["Comparison", "docs/comparison.md"],
      "docs/guarantees.md",
      "docs/performance.md",
    ],
  },
  {
    label: "Guides",
    items: [
      ["Index and conventions", "docs/guide/README.md"],
      ...guides("start", "testing"),
      {
        label: "Background jobs",
        items: [
          ...guides(
            "tasks",
            "steps",
            "workflow-state",
            "workflow-lifecycle",
            "managing-tasks",
            "workers",
            "batches",
            "isolated",
            "http-api",
            "http-workers",
            "schedules",
          ),
          ["Codecs", "docs/guide/codecs.md"],
          ["Encryption", "docs/guide/encryption.md"],
        ],
      },
      { label: "Messaging", items: guides("queues", "topics") },
      { label: "Locks", items: guides("mutex", "read-write-lock", "multi-lock", "semaphore") },
      { label: "Coordination", items: guides("election", "group-membership", "barriers") },
      { label: "Keys and files", items: guides("kv", "kv-transactions", "watch", "sessions", "files") },
      { label: "Shared state", items: guides("counters", "atomic-value", "ids", "rate-limiter") },
      {
        label: "Distributed transactions",
        items: [
          ["Two-phase commit", "docs/guide/transactions.md"],
          "docs/guide/three-phase-commit.md",
          ["SQL databases", "docs/guide/transactions-databases.md"],
          ["HTTP services", "docs/guide/http-participants.md"],
          "docs/guide/saga.md",
        ],
      },
      { label: "Services", items: guides("discovery", "balancing", "placement", "dns", "template") },
      { label: "Frameworks", items: ["docs/guide/nestjs.md", ["Next.js", "docs/recipes/nextjs.md"]] },
      {
        label: "Recipes",
        items: [
          ["Index", "docs/recipes/README.md"],
          "docs/recipes/cron.md",
          "docs/recipes/singleton.md",
          "docs/recipes/migrations.md",
          "docs/recipes/requests.md",
          "docs/recipes/sharding.md",
        ],
      },
      {
        label: "Migrating",
        items: [
          ["From BullMQ", "docs/guide/migrating-from-bullmq.md"],
          ["From Redlock", "docs/guide/migrating-from-redlock.md"],
          ["From etcd", "docs/migrating-from-etcd.md"],
        ],
      },
      ["Example programs", "examples/README.md"],
    ],
  },
  {
    label: "Backends",
    items: [
      ["Overview", "docs/backends.md"],
      "docs/backends/postgres.md",
      "docs/backends/postgres-exactly-once.md",
      "docs/backends/postgres-enqueueing.md",
      "docs/backends/postgres-orms.md",
      "docs/backends/postgres-views.md",
      "docs/backends/postgres-operations.md",
      "docs/backends/redis.md",
      "docs/backends/zookeeper.md",
      "docs/backends/consul.md",
      "docs/backends/consul-services.md",
      "docs/backends/kubernetes.md",
      "docs/backends/rabbitmq.md",
      "docs/backends/kafka.md",
      "docs/backends/storages.md",
    ],
  },
  {
    label: "Operations",
    items: [
      "docs/production.md",
      "docs/operating.md",
      "docs/backup.md",
      "deploy/README.md",
      "deploy/systemd/README.md",
      ["Running on Kubernetes", "docs/kubernetes.md"],
      "docs/security.md",
      "docs/tls.md",
      "docs/dashboard.md",
      "docs/monitoring.md",
      "docs/metrics.md",
      "docs/diagnostics.md",
      "docs/scaling.md",
      "docs/upgrading.md",
      "docs/choosing-an-engine.md",
      "docs/troubleshooting.md",
    ],
  },
  {
    label: "Reference",
    items: [
      "docs/reference/api.md",
      "docs/reference/types.md",
      "docs/reference/task-edge-cases.md",
      "docs/reference/host-process.md",
      "docs/reference/cli.md",
      "docs/reference/configuration.md",
      "docs/errors.md",
      "docs/reference/warnings.md",
      "docs/reference/arguments.md",
      "docs/reference/http.md",
      "docs/reference/http-participants.md",
      "docs/reference/etcd.md",
      "docs/reference/package.md",
      "docs/compatibility.md",
      "CHANGELOG.md",
    ],
  },
  {
    label: "Internals",
    items: ["ARCHITECTURE.md", ["Index", "docs/internals/README.md"]],
    index: "docs/internals/README.md",
  },
  {
    label: "Development",
    items: [
      "CONTRIBUTING.md",
      "SECURITY.md",
      "test/README.md",
      "src/server/consensus/scenarios/README.md",
      "test/mutation/README.md",
      "bench/README.md",
      ["License", "LICENSE"],
    ],
  },
];
