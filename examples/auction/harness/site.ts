/** The page's address. Like a load balancer, it passes `/NAME/lots/…` to the server of that name. */
import { file, servePage } from "../../methods/support/site.ts";
import { streamOf } from "../../methods/support/stream.ts";
import { STORE_OF } from "../app/model.ts";
import type { System } from "./system.ts";
import type { Traffic } from "./traffic.ts";

const LATEST_SALES = 6;

/** Returns the site's URL. */
export function startSite(system: System, traffic: Traffic): Promise<string> {
  async function overview(): Promise<Response> {
    const { current, opened } = traffic;
    const ended = opened.filter((key) => !current.includes(key)).slice(-LATEST_SALES);
    return Response.json({
      current: current.filter(Boolean),
      sales: await Promise.all(ended.toReversed().map((key) => system.lot(key))),
      wallets: Array.from(await system.balances(), ([user, balance]) => ({ user, balance, store: STORE_OF[user] })),
      servers: system.processes.server.map(({ name, pid, state }) => ({ name, pid, state })),
    });
  }

  async function forward({ url, method, signal }: Request): Promise<Response> {
    const { pathname, search } = new URL(url);
    const [, name = "", ...path] = pathname.split("/");
    const server = system.urls.get(name);
    if (server === undefined) return Response.json({ error: "use /SERVER/lots/LOT" }, { status: 404 });
    const { body, status, headers } = await fetch(`${server}/${path.join("/")}${search}`, { method, signal });
    const type = { "content-type": headers.get("content-type") ?? "" };
    return new Response(body && streamOf(untilBroken(body)), { status, headers: type });
  }

  const routes = {
    "GET /page/base.css": file(new URL("../../rooms/harness/page/styles.css", import.meta.url), "text/css"),
    "GET /page/overview": () => overview().catch(unavailable),
  };
  return servePage(new URL("page/", import.meta.url), routes, (request) => forward(request).catch(unavailable));
}

function unavailable(error: unknown): Response {
  return Response.json({ error: String(error) }, { status: 503 });
}

async function* untilBroken(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* body;
  } catch {
    // The server has stopped. The page sees the end of the stream, and reconnects.
  }
}
