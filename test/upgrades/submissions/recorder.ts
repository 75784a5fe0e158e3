/** Runs a program of submissions on one version, in virtual time, and records its requests, spans and warnings. */
import { pathToFileURL } from "node:url";
import { context, propagation, trace } from "@opentelemetry/api";
import { registerTracing } from "../../integrations/telemetry/tracing.ts";
import { CURRENT, checkOut, importEntryPoint, LATEST } from "../releases.ts";

const REQUESTS = ["range", "put", "deleteRange", "txn", "grantLease"];

export async function loadVersion(root) {
  const load = (path) => import(pathToFileURL(`${root}/src/${path}`).href);
  return {
    ...(await importEntryPoint(root, "./core")),
    ...(await importEntryPoint(root, "./encryption")),
    ...(await load("client/connection/testing/memory-world.ts")),
    ...(await load("client/context/operation-context.ts")),
    ...(await load("shared/arguments/warning.ts")),
    ...(await load("transactions/store/staged-writes.ts")),
    ...(await load("work/tasks/sending-tasks.ts")),
  };
}

/** Leaves out the defaults, and the numbers of leases and revisions. */
function comparable(name, value) {
  if (typeof value === "bigint" || name.endsWith("Revision")) return value > 0 || undefined;
  return value === "" || value === false ? undefined : value;
}

let loading;
/** Returns the latest release and the working tree. */
export function loadVersions() {
  return (loading ??= Promise.all([checkOut(LATEST, ["src", "package.json"]), CURRENT].map(loadVersion)));
}

/**
 * Every request of the client `producer` is recorded, and none of `admin`. Of those of `worker`, only the transactions that
 * store an open task are, because its background requests are no part of a submission.
 */
export async function record(library, program, { isTraced = false } = {}) {
  const world = new library.MemoryWorld(1);
  const [requests, warnings, spans] = [[], [], []];
  const connect = (name, isRecorded) => {
    const { store } = world.client();
    for (const method of REQUESTS) {
      const send = store[method].bind(store);
      store[method] = (request, ...rest) => {
        const text = JSON.stringify(request, comparable);
        if (isRecorded(text)) requests.push(`${name} ${method} ${text}`);
        return send(request, ...rest);
      };
    }
    const ignore = () => undefined;
    const warn = ({ code, scope }, message) => scope !== "process" && warnings.push(`${code} ${message}`);
    return new library.Quorate(store, { logger: { debug: ignore, info: ignore, warn, error: ignore } });
  };
  const producer = connect("producer", () => true);
  const worker = connect("worker", (text) => text.includes('{\\"state\\":\\"open\\"'));
  const admin = connect("admin", () => false);
  const wait = (ms = 5_000) => new Promise((resolve) => producer.store.clock.after(ms, resolve));
  const staging = {
    run: (call) => call(),
    async add(write) {
      using ctx = new library.OperationContext(producer.store.clock, {});
      await library.transactWith(producer.store, { compare: [], success: [], failure: [] }, [write], ctx);
      return null;
    },
  };
  const outcomes = [];
  /** Records what a call returns or throws. */
  const see = async (call) => {
    const shown = (value) => (value?.duplicate === undefined ? value : [value.type, value.id, value.duplicate]);
    const at = outcomes.push(null) - 1;
    outcomes[at] = await call.then(
      (value) => JSON.stringify(Array.isArray(value) ? value.map(shown) : (shown(value) ?? null)),
      (error) => `${error.code} ${error.message}`,
    );
  };
  const ignore = async () => undefined;
  if (isTraced)
    registerTracing({ onStart: (span) => spans.push(span), onEnd() {}, forceFlush: ignore, shutdown: ignore });
  try {
    await world.runUntil(program({ producer, worker, admin, staging, see, wait, library }).then(() => wait()));
  } finally {
    for (const api of [trace, context, propagation]) api.disable();
  }
  const names = new Map(spans.map((span, at) => [span.spanContext().spanId, `${span.name} #${at}`]));
  const masked = (text) =>
    text
      .replace(/00-[\da-f]{32}-([\da-f]{16})-01/g, (_, id) => `<${names.get(id)}>`)
      .replace(/[\w+/]{200,}=*/g, (run) => `<${run.length} bytes>`)
      .replace(/(:[\da-f]{8}):[\w+/=-]{30,}/g, "$1:<ciphertext>");
  return {
    requests: requests.map(masked),
    outcomes,
    warnings,
    spans: spans.map(
      ({ name, attributes, parentSpanContext }) =>
        `${String(name)} in ${names.get(parentSpanContext?.spanId)} ${JSON.stringify(attributes)}`,
    ),
  };
}
