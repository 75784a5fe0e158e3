/** The HTTP handler for `/metrics`, `/livez` and `/readyz`. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Store } from "../../client/connection/store.ts";
import { rangeRequest } from "../../client/kv/requests.ts";
import { errorType } from "../../client/telemetry/attributes.ts";
import { type Histograms, monitorSourceOf } from "../../client/telemetry/monitor-source.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { checkOptions, invalidArgument, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { exposition, timingSink, timings } from "./exposition.ts";
import { recordStepDuration } from "./step-durations.ts";

/** Options of `createMonitor`. */
export interface MonitorOptions {
  /** `/readyz` fails while this returns false, for example during startup or a drain. */
  readonly isReady?: () => boolean | Promise<boolean>;
  /** Adds `quorate_step_duration_seconds` for this process. Off by default, because step names can hold personal data. */
  readonly stepDurations?: boolean;
}

/** A request handler for `node:http`, or a middleware for Express. */
export interface Monitor {
  /** Serves `/metrics`, `/livez` and `/readyz`. Other requests go to `next`, or get an error status without it. */
  (request: IncomingMessage, response: ServerResponse, next?: () => void): void;
  /** Returns the body of `/metrics`, to append to the application's own metrics. */
  metrics(): Promise<string>;
}

type Reply = readonly [status: number, body: string];

const MONITOR: Spec<MonitorOptions> = { isReady: is.callback, stepDurations: is.boolean };
const PROBE_TIMEOUT_MS = 2_000;
const HISTOGRAMS: Histograms = { sink: timingSink, recordStep: recordStepDuration, text: () => timings.text() };
const OK: Reply = [200, "ok\n"];

/**
 * Returns a handler for Prometheus metrics and health checks, and starts recording durations. It opens no port, and
 * reads the store only to serve a request.
 * @example
 * ```ts
 * createServer(createMonitor(q)).listen(9464, "127.0.0.1");
 * ```
 */
export function createMonitor(client: { readonly store: Store }, options: MonitorOptions = {}): Monitor {
  is.objectWith("a client from await start() or connect()", "store")(client, "createMonitor", "client");
  const { isReady = () => true, stepDurations = false } = checkOptions("createMonitor", options, MONITOR);
  const { store } = client;
  const source = monitorSourceOf(store);
  if (source === undefined) {
    throw invalidArgument(
      "createMonitor: the client is not from this release of quorate, so its metrics cannot be read: import both from one installation (see npm ls quorate)",
    );
  }
  const histograms = source.record(HISTOGRAMS, { stepDurations });
  const metrics = coalesced(async () => exposition(await source.collect(store)) + histograms.text());
  const checkStore = coalesced(() => probe(store));
  const routes = new Map<string, () => Promise<Reply>>([
    ["/metrics", async () => [200, await metrics()]],
    // A restart does not end an outage of the store, so liveness ignores it.
    ["/livez", async () => (store.state.is === "closed" ? [503, "the client is closed\n"] : OK)],
    ["/readyz", async () => ((await isReady()) ? await checkStore() : [503, "the process is starting or stopping\n"])],
  ]);
  const handle = (request: IncomingMessage, response: ServerResponse, next?: () => void): void => {
    const send = ([status, body]: Reply): void => {
      // The application's own timeout may have responded.
      if (response.headersSent) return;
      const type = "text/plain; version=0.0.4; charset=utf-8";
      response.writeHead(status, { "content-type": type, "cache-control": "no-store", allow: "GET, HEAD" }).end(body);
    };
    const route = routes.get(request.url?.split("?")[0] ?? "");
    if (route !== undefined && (request.method === "GET" || request.method === "HEAD"))
      route().then(send, (error: unknown) => send([503, `the check threw ${errorType(error)}\n`]));
    else if (next !== undefined) next();
    else send([route === undefined ? 404 : 405, "use GET /metrics, /livez or /readyz\n"]);
  };
  return Object.assign(handle, { metrics });
}

async function probe(store: Store): Promise<Reply> {
  try {
    await store.range(rangeRequest("health", { countOnly: true }), { timeoutMs: PROBE_TIMEOUT_MS });
    return OK;
  } catch (error) {
    // A user that may read only its own prefix has still reached the store.
    if (error instanceof QuorateError && error.status === GrpcStatus.permissionDenied) return OK;
    // The message could name internal addresses.
    return [503, `the store cannot be read: ${errorType(error)}\n`];
  }
}

/** Lets concurrent requests share one read, which bounds the load that they put on the store. */
function coalesced<T>(read: () => Promise<T>): () => Promise<T> {
  let pending: Promise<T> | undefined;
  return () => {
    pending ??= read().finally(() => {
      pending = undefined;
    });
    return pending;
  };
}
