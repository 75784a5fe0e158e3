/** The bank's address. It serves the page and its routes, and passes every other request to the gateway. */
import { readFile } from "node:fs/promises";
import { type Supervised, say } from "../../methods/support/supervised.ts";
import { ACCOUNTS } from "../app/model.ts";
import { refuseOtherPages, refuseOtherSites } from "../app/other-sites.ts";
import type { Balances } from "./balances.ts";

export interface SiteParts {
  readonly gateway: string;
  readonly dashboard: string;
  readonly processes: Readonly<Record<string, readonly Pick<Supervised, "name" | "pid" | "state" | "signal">[]>>;
  readonly balances: () => Promise<Balances>;
}

type Route = (body: Record<string, unknown>) => Promise<Response> | Response;

const LATEST_TRANSFERS = 10;
const MAX_BODY_BYTES = 1_024;
const SIGNALS = new Map<string, Parameters<Supervised["signal"]>[0]>([["kill", "SIGKILL"]]);
// Windows has no SIGSTOP.
if (process.platform !== "win32") SIGNALS.set("freeze", "SIGSTOP").set("thaw", "SIGCONT");

const HEADERS = {
  "content-security-policy": "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "x-frame-options": "DENY",
  "x-content-type-options": "nosniff",
  "cross-origin-resource-policy": "same-origin",
  "cache-control": "no-store",
};

export function createSite({
  gateway,
  dashboard,
  processes,
  balances,
}: SiteParts): (request: Request) => Promise<Response> {
  /** By ID, the oldest first. */
  const transfers = new Map<string, object>();

  async function forward(method: string, { pathname, search, searchParams }: URL): Promise<Response> {
    const response = await fetch(`${gateway}${pathname}${search}`, { method });
    const text = await response.text();
    if (response.ok || response.status === 503) {
      const { status = "unknown", receipt } = JSON.parse(text || "{}") as { status?: string; receipt?: number };
      const { from, to, amount, protocol = "2pc" } = Object.fromEntries(searchParams);
      const id = pathname.slice(pathname.lastIndexOf("/") + 1);
      // A repetition that fails does not change what is known about the transfer.
      if (method === "PUT" && (response.ok || !transfers.has(id)))
        transfers.set(id, { id, from, to, amount: Number(amount), protocol, status, receipt });
      for (const oldest of [...transfers.keys()].slice(0, -LATEST_TRANSFERS)) transfers.delete(oldest);
    }
    return new Response(text, { status: response.status, headers: { "content-type": "application/json" } });
  }

  function submit(resource: string, { id, from, to, amount }: Record<string, unknown>): Promise<Response> {
    const query = new URLSearchParams({ from: String(from), to: String(to), amount: String(amount) });
    const segment = typeof id === "string" ? encodeURIComponent(id) : "";
    return forward("PUT", new URL(`/${resource}/${segment}?${query.toString()}`, gateway));
  }

  function control({ name, action }: Record<string, unknown>): Response {
    const all = Object.values(processes).flat();
    const target = all.find((one) => one.name === name);
    const signal = typeof action === "string" ? SIGNALS.get(action) : undefined;
    if (target === undefined)
      return refuse(400, `name=${JSON.stringify(name)}: give one of ${all.map((one) => one.name).join(", ")}`);
    if (signal === undefined)
      return refuse(400, `action=${JSON.stringify(action)}: give one of ${[...SIGNALS.keys()].join(", ")}`);
    if (target.state === "down") return refuse(409, `${target.name} is down: wait until it has restarted`);
    say(`${String(action)} ${target.name}, from the page`);
    target.signal(signal);
    return activity();
  }

  function activity(): Response {
    return Response.json({
      dashboard,
      accounts: ACCOUNTS,
      canFreeze: SIGNALS.has("freeze"),
      transfers: [...transfers.values()].reverse(),
      processes: Object.entries(processes).flatMap(([kind, list]) =>
        list.map(({ name, pid, state }) => ({ kind, name, pid, state })),
      ),
    });
  }

  const routes: Readonly<Record<string, Route>> = {
    "GET /": () => file("index.html", "text/html"),
    "GET /page/script.js": () => file("script.js", "text/javascript"),
    "GET /page/styles.css": () => file("styles.css", "text/css"),
    "GET /page/activity": activity,
    "GET /balances": async () => {
      const read = await balances();
      const init = { status: read.total === null ? 503 : 200, headers: { "content-type": "application/json" } };
      return new Response(`${JSON.stringify(read, null, 2)}\n`, init);
    },
    "POST /page/transfers": (body) => submit("transfers", body),
    "POST /page/approvals": (body) => submit("approvals", body),
    "POST /page/processes": control,
  };

  return async (request) => {
    const url = new URL(request.url);
    const route = routes[`${request.method} ${url.pathname}`];
    if (route === undefined) return refuseOtherPages(request) ?? (await forward(request.method, url));
    const response = refuseOtherSites(request) ?? (await run(route, request));
    for (const [name, value] of Object.entries(HEADERS)) response.headers.set(name, value);
    return response;
  };
}

async function run(route: Route, request: Request): Promise<Response> {
  if (request.method === "GET") return await route({});
  // Another site cannot send this type without a CORS preflight, which the bank never grants.
  if (!/^application\/json\s*(;|$)/i.test(request.headers.get("content-type") ?? ""))
    return refuse(415, "send JSON, with Content-Type: application/json");
  if (!(Number(request.headers.get("content-length") ?? Number.NaN) <= MAX_BODY_BYTES))
    return refuse(413, `send at most ${MAX_BODY_BYTES} bytes, with a Content-Length`);
  const body: unknown = await request.json().catch(() => null);
  if (typeof body !== "object" || body === null) return refuse(400, "send a JSON object");
  return await route(body as Record<string, unknown>);
}

async function file(name: string, type: string): Promise<Response> {
  const text = await readFile(new URL(`page/${name}`, import.meta.url), "utf8");
  return new Response(text, { headers: { "content-type": `${type}; charset=utf-8` } });
}

function refuse(status: number, error: string): Response {
  return Response.json({ error }, { status });
}
