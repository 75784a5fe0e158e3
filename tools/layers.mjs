// The layers of src/. Add a new module here; imports.mjs and purity.mjs enforce the table.

/**
 * The folders of src/, lowest first. Shipped code imports only from its own folder and from earlier ones. The dashboard
 * uses an integration, and the module for NestJS serves the dashboard, so that module has a place of its own.
 */
export const FOLDERS = [
  "shared",
  "client",
  "transactions",
  "work",
  "entities",
  "brokers",
  "server",
  "embedded",
  "api",
  "backends",
  "simulator",
  "incidents",
  "integrations",
  "dashboard",
  "integrations/nestjs",
  "testkit",
  "cli",
];

/**
 * Each module and its layer. A module imports (types included) only from lower layers, and from the modules of its own
 * layer that `sameLayer` lists. A subfolder may have a lower layer of its own, as `transactions/protocol` does.
 *
 * @type {Readonly<Record<string, { layer: number, pure?: true, usesEntryPoints?: true, sameLayer?: readonly string[], npm?: readonly string[] }>>}
 */
export const MODULES = {
  cli: { layer: 10 },
  testkit: { layer: 10 },
  "integrations/nestjs": { layer: 10, usesEntryPoints: true },
  "dashboard/server": { layer: 9, usesEntryPoints: true, sameLayer: ["integrations/encryption", "incidents"] },
  incidents: { layer: 9 },
  "integrations/monitoring": { layer: 9 },
  "integrations/isolated": { layer: 9 },
  "integrations/http": { layer: 9 },
  "integrations/encryption": { layer: 9 },
  "integrations/merging": { layer: 9 },
  "simulator/cluster": { layer: 9 },
  backends: { layer: 9 },
  api: { layer: 8, sameLayer: ["entities"] },
  entities: { layer: 8 },
  "entities/core": { layer: 2, pure: true },
  brokers: { layer: 8, sameLayer: ["client/drivers"] },
  "client/drivers": { layer: 8 },
  "client/coordination": { layer: 7 },
  transactions: { layer: 7 },
  "transactions/protocol": { layer: 1, pure: true, sameLayer: ["server/consensus"] },
  work: { layer: 7 },
  "client/files": { layer: 7 },
  "client/discovery": { layer: 7 },
  "client/session": { layer: 6, sameLayer: ["client/telemetry"] },
  "client/codec": { layer: 6 },
  "client/telemetry": { layer: 6 },
  embedded: { layer: 5 },
  "client/kv": { layer: 5 },
  "client/drivers/policy": { layer: 5 },
  "client/drivers/postgres": { layer: 5 },
  "client/connection": { layer: 4 },
  "server/member": { layer: 4 },
  "client/context": { layer: 3 },
  "server/replica": { layer: 3 },
  "server/persistence": { layer: 2 },
  "server/peers": { layer: 2 },
  "shared/grpc": { layer: 2 },
  "shared/node": { layer: 2 },
  "shared/wire": { layer: 1, pure: true, npm: ["@bufbuild/protobuf"] },
  "server/consensus": { layer: 1, pure: true, sameLayer: ["shared/wire"] },
  "simulator/virtual": { layer: 1, sameLayer: ["server/consensus", "shared/direct-io"] },
  "shared/tracing": { layer: 1 },
  "shared/direct-io": { layer: 1 },
  "server/state-machine": { layer: 1, pure: true, sameLayer: ["shared/wire"] },
  "client/placement": { layer: 1, pure: true, sameLayer: ["shared/wire"] },
  "shared/task-order": { layer: 0 },
  "shared/arguments": { layer: 0, pure: true },
  "shared/metrics": { layer: 0, pure: true },
  "shared/collections": { layer: 0, pure: true },
};

/** The folders of `work`, lowest first. Shipped code imports only from its own folder and from earlier ones. */
export const WORK_FOLDERS = [
  "checks",
  "storage",
  "encryption",
  "handlers",
  "api",
  "queue",
  "topics",
  "forwarding",
  "tasks",
  "schedules",
  "operations",
];

/**
 * The layers of `work/tasks` and the folders of each, lowest first. A file imports only from its own folder and
 * from earlier ones, and a subfolder has a place of its own. The files directly in `tasks/` are the public classes,
 * which may import all.
 */
export const TASK_LAYERS = [
  ["format/task", "format/steps", "format"],
  // `legacy` reads the store, and the later layers call it.
  ["store/options", "store", "store/steps", "family", "former-holders", "legacy"],
  ["admin/messages", "admin/changes", "admin/repair", "admin/listing"],
  ["former-holders/waiting", "submit", "limits", "views", "bulk"],
  ["run/errors", "run/guesses", "run/log", "run", "run/divergence", "run/steps"],
  ["worker/shared", "worker/services", "worker/attempt", "worker", "worker/replay"],
];

/** The folders of `work/queue`, in the same order. */
export const QUEUE_FOLDERS = ["store", "fleet", "claims", "delivery", "eager", "send"];

/**
 * The modules through which operators act. Of `work`, they import only `WORK_ENTRIES`, so that each rule about stored
 * tasks has one implementation. They take the public types from the package's entry points.
 */
export const FRONT_ENDS = ["cli", "dashboard/server", "incidents", "integrations/http"];

/** The entry files of `work`, at most five. */
export const WORK_ENTRIES = ["operations.ts", "inputs.ts", "display.ts", "hosting.ts", "backup.ts"];

/** The main entry points and the exports that they share, which are above all layers. The other files directly in src/ are layer 0 and pure. */
export const ENTRY_POINTS = ["index.ts", "core.ts", "library.ts"];

/**
 * Modules that do I/O only through the interfaces (ports) of environment.ts, so that the simulator can run them. They
 * may use promises, but must not import Node built-ins or use global clocks, timers or randomness.
 */
export const THROUGH_PORTS = [
  "server/replica",
  "simulator/cluster",
  "simulator/virtual",
  "shared/direct-io",
  "shared/task-order",
  "api",
  "client/kv",
  "client/context",
  "work",
  "entities",
  "client/coordination",
  "client/discovery/registry",
  "transactions/coordinator",
  "transactions/saga",
  "transactions/store",
  "transactions/three-phase",
  "client/connection/remote",
];

/** The layer 0 file that declares the I/O interfaces. It contains only types, so it may use the `Promise` type. */
export const PORTS = "src/environment.ts";

/** Forbidden globals that specific files may use, each with the reason. */
export const EXCEPTIONS = {
  "src/shared/arguments/warning.ts": ["globalThis"], // warns about an unknown option; no result depends on it
  "src/simulator/cluster/settle.ts": ["process", "setImmediate"], // waits for all pending promise callbacks, which needs the real event loop
  "src/client/context/dates.ts": ["Date"], // copies dates; the current time is never read
  "src/client/context/replay-guard.ts": ["globalThis"], // reads QUORATE_REPLAY, which no simulation sets
  "src/entities/calls/effects.ts": ["Date"], // a task's runAt is a date; the current time is never read
  "src/work/schedules/calendar.ts": ["Date"], // croner's API takes dates; the current time is never read
  "src/work/schedules/first-runs.ts": ["Date"], // formats a time for a warning
  "src/work/tasks/run/errors/error-copy.ts": ["Date"], // copies dates; the current time is never read
  "src/work/tasks/run/errors/error-reviver.ts": ["Date"], // the same
  "src/work/tasks/run/parsed-input.ts": ["Date"], // copies dates; the current time is never read
  "src/client/context/guesses/async-scope.ts": ["globalThis"], // looks for AsyncLocalStorage, which performs no I/O
  "src/client/context/async-context.ts": ["globalThis"], // looks for AsyncResource, which performs no I/O
  "src/client/context/expected-rejections.ts": ["globalThis"], // filters unhandled rejections; no result depends on it
  "src/shared/wire/byte-string.ts": ["globalThis"], // looks for a faster byte conversion with the same result as its own
};

/** The packages that tests of pure modules may import, in addition to node:*. */
export const TEST_PACKAGES = ["fast-check"];

/** @param {string} path relative to the project, with slashes */
export function isTestCode(path) {
  return path.endsWith(".test.ts") || path.includes("/testing/");
}

/**
 * @param {string} path relative to the project, with slashes
 * @returns {boolean} whether the file is non-test code in layer 0 or in a pure module, which may be a subfolder of another
 */
export function isPure(path) {
  if (isTestCode(path)) return false;
  const [top, module, inside] = path.split("/");
  if (top !== "src" || module === undefined) return false;
  return inside === undefined
    ? !ENTRY_POINTS.includes(module)
    : Object.entries(MODULES).some(([name, { pure }]) => pure === true && path.startsWith(`src/${name}/`));
}

/**
 * @param {string} path relative to the project, with slashes
 * @returns {string | undefined} the outermost module of the table that contains the file
 */
export function moduleOf(path) {
  return Object.keys(MODULES).find((name) => path.startsWith(`src/${name}/`));
}

/**
 * @param {string} path relative to the project, with slashes
 * @returns {boolean} whether the file must do I/O through environment.ts; false for test code
 */
export function isThroughPorts(path) {
  return !isTestCode(path) && THROUGH_PORTS.some((module) => path.startsWith(`src/${module}/`));
}
