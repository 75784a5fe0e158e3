/**
 * Serves a member's plain HTTP routes over HTTP/1 and HTTP/2: health, version, metrics, `/debug/vars` and the JSON
 * gateway.
 */
import { createServer, type Server } from "node:http";
import type { Socket } from "node:net";
import { GrpcStatus } from "../../errors.ts";
import type { HttpExchange, HttpHandler } from "../../shared/grpc/http-exchange.ts";
import type { Counter } from "../../shared/metrics/metrics.ts";
import { descriptorLimit } from "./connection-limit.ts";
import type { Gateway } from "./gateway.ts";
import { errorJson } from "./gateway-errors.ts";
import { type Check, checkHealth, type HealthContext, liveChecks, readyChecks } from "./health-checks.ts";
import type { HttpAccess } from "./http-access.ts";
import { HttpConnections } from "./http-connections.ts";
import { Http1Exchange } from "./http1-exchange.ts";
import { ETCD_CLUSTER_VERSION, ETCD_VERSION, QUORATE_VERSION } from "./version.ts";

export interface HttpOptions extends HealthContext {
  /** Renders the body of `/metrics`. */
  readonly metricsText: () => string;
  readonly healthSucceeded: Counter;
  readonly healthFailed: Counter;
  /** The routes that only a client port serves. Null on a metrics port. */
  readonly client: ClientRoutes | null;
}

export interface ClientRoutes {
  readonly access: HttpAccess;
  /** The JSON gateway, or null if it is disabled. */
  readonly gateway: Gateway | null;
}

const JSON_TYPE = "application/json";
const TEXT_TYPE = "text/plain; charset=utf-8";

/** Serves HTTP on connections that were accepted elsewhere. */
export interface HttpListener {
  /** Serves one request, such as a stream of an HTTP/2 connection. */
  readonly serve: HttpHandler;
  /** Takes over an HTTP/1 connection. Any bytes already read from the socket must have been put back. */
  accept(socket: Socket): void;
  /** Lets in-flight requests finish for up to `drainMs`, then destroys the remaining connections. */
  close(drainMs: number): Promise<void>;
}

export function createHttpListener(options: HttpOptions): HttpListener {
  const connections = new HttpConnections();
  const serve: HttpHandler = (exchange) => {
    handleRequest(options, exchange)
      .catch((error: unknown) => send(exchange, 500, TEXT_TYPE, `internal error: ${String(error)}\n`))
      .catch(() => exchange.abort());
  };
  // Created on first use, because most embedded members never need node:http.
  let server: Server | undefined;
  return {
    serve,
    accept(socket) {
      connections.add(socket);
      server ??= createHttp1Server(connections, serve);
      server.emit("connection", socket);
    },
    close: (drainMs) => connections.close(drainMs),
  };
}

function createHttp1Server(connections: HttpConnections, serve: HttpHandler): Server {
  // Disable Node's keep-alive timeout, which closes idle connections after 5 s while proxies still use them.
  // `connections` closes them instead.
  const server = createServer({ maxHeaderSize: 16_384, keepAliveTimeout: 0 }, (request, response) => {
    connections.begin(request, response);
    serve(new Http1Exchange(request, response));
  });
  server.on("clientError", (_error, socket) => {
    if (socket.writable) socket.end("HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
    else socket.destroy();
  });
  return server;
}

async function handleRequest(options: HttpOptions, exchange: HttpExchange): Promise<void> {
  const { method, target } = exchange;
  if (!URL.canParse(target, "http://member"))
    return send(exchange, 400, TEXT_TYPE, "the request's path is malformed\n");
  const url = new URL(target, "http://member");
  const { client } = options;
  if (client !== null) {
    const host = client.access.refusedHost(exchange);
    if (host !== null) {
      const text = `the host ${JSON.stringify(host)} is not allowed: add it to --host-whitelist, or use TLS\n`;
      return send(exchange, 421, TEXT_TYPE, text);
    }
    client.access.setCorsHeaders(exchange);
    if (method === "OPTIONS") return send(exchange, 200, TEXT_TYPE, "");
    const path = url.pathname.replace(/^\/v3beta\//, "/v3/");
    if (path.startsWith("/v3/")) return serveGateway(client, path, exchange);
  }
  return serveStatus(options, url, exchange);
}

async function serveStatus(options: HttpOptions, url: URL, exchange: HttpExchange): Promise<void> {
  if (exchange.method !== "GET" && exchange.method !== "HEAD") {
    exchange.setHeader("Allow", "GET");
    return send(exchange, 405, TEXT_TYPE, "Method Not Allowed\n");
  }
  const path = url.pathname;
  switch (path) {
    case "/health":
      return sendHealth(options, exchange, url.searchParams);
    case "/version":
      return sendJson(exchange, 200, {
        etcdserver: ETCD_VERSION,
        etcdcluster: ETCD_CLUSTER_VERSION,
        storage: ETCD_CLUSTER_VERSION,
        quorate: QUORATE_VERSION,
      });
    case "/metrics":
      return send(exchange, 200, "text/plain; version=0.0.4; charset=utf-8", options.metricsText());
    case "/debug/vars":
      if (options.client === null) break;
      return sendJson(exchange, 200, { file_descriptor_limit: descriptorLimit(), memory: process.memoryUsage() });
    default:
      break;
  }
  const probe = /^\/(livez|readyz)(?:\/([a-z_]+))?$/.exec(path);
  if (probe?.[1] === undefined) return send(exchange, 404, TEXT_TYPE, `404 page not found: ${path}\n`);
  const checks = probe[1] === "livez" ? liveChecks(options) : readyChecks(options);
  const excluded = url.searchParams.getAll("exclude");
  const selected = checks.filter(({ name }) => (probe[2] === undefined ? !excluded.includes(name) : name === probe[2]));
  if (probe[2] !== undefined && selected.length === 0)
    return send(exchange, 404, TEXT_TYPE, `404 page not found: ${path}\n`);
  return sendProbe(exchange, probe[1], selected, url.searchParams);
}

function serveGateway({ access, gateway }: ClientRoutes, path: string, exchange: HttpExchange): void {
  if (gateway === null) {
    return send(exchange, 404, TEXT_TYPE, "404 page not found: the JSON gateway is off; set --enable-grpc-gateway\n");
  }
  if (exchange.method !== "POST") {
    exchange.setHeader("Allow", "POST");
    return send(exchange, 405, TEXT_TYPE, "Method Not Allowed: the JSON gateway requires POST\n");
  }
  const origin = exchange.header("origin");
  if (origin !== null && !access.allowsOrigin(origin)) {
    const message = `quorate: browser requests are not allowed from ${origin}: add the origin to --cors, or call the gateway from your backend`;
    return send(exchange, 403, JSON_TYPE, errorJson({ status: GrpcStatus.permissionDenied, message }));
  }
  if (gateway.serve(path, exchange)) return;
  send(exchange, 404, JSON_TYPE, errorJson({ status: GrpcStatus.notFound, message: "Not Found" }));
}

async function sendHealth(options: HttpOptions, exchange: HttpExchange, query: URLSearchParams): Promise<void> {
  const reason = await checkHealth(options, {
    serializable: query.get("serializable") === "true",
    exclude: new Set(query.getAll("exclude")),
  });
  if (reason === null) options.healthSucceeded.add();
  else options.healthFailed.add();
  const body = reason === null ? { health: "true", reason: "" } : { health: "false", reason };
  sendJson(exchange, reason === null ? 200 : 503, body);
}

async function sendProbe(
  exchange: HttpExchange,
  probe: string,
  checks: readonly Check[],
  query: URLSearchParams,
): Promise<void> {
  const results = await Promise.all(checks.map(async (check) => ({ ...check, reason: await check.run() })));
  const failed = results.some(({ reason }) => reason !== null);
  if (!failed && !query.has("verbose")) return send(exchange, 200, TEXT_TYPE, "ok\n");
  const listed = results.filter(({ isExtra, reason }) => !isExtra || reason !== null || checks.length === 1);
  const lines = listed.map(({ name, reason }) => (reason === null ? `[+]${name} ok` : `[-]${name} failed: ${reason}`));
  lines.push(failed ? `${probe} check failed` : "ok");
  send(exchange, failed ? 503 : 200, TEXT_TYPE, `${lines.join("\n")}\n`);
}

function sendJson(exchange: HttpExchange, status: number, body: unknown): void {
  send(exchange, status, JSON_TYPE, JSON.stringify(body));
}

function send(exchange: HttpExchange, status: number, type: string, body: string): void {
  const bytes = Buffer.from(body);
  exchange.setHeader("Content-Type", type);
  exchange.setHeader("Content-Length", String(bytes.length));
  exchange.setHeader("X-Content-Type-Options", "nosniff");
  exchange.respond(status);
  exchange.end(bytes);
}
