/** Serves the page of the chat or the auction, and the dashboard, on free ports. */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { nodeListener, type Quorate } from "quorate";
import { createDashboard } from "quorate/dashboard";
import { refuseOtherSites } from "../../bank/app/other-sites.ts";

type Route = (request: Request) => Promise<Response>;

const HEADERS = {
  "content-security-policy": "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

/** Serves the page in `folder`, the `routes` by method and path, and all else with `otherwise`. Returns the URL. */
export function servePage(folder: URL, routes: Readonly<Record<string, Route>>, otherwise: Route): Promise<string> {
  const all: Readonly<Record<string, Route>> = {
    "GET /": file(new URL("index.html", folder), "text/html"),
    "GET /page/script.js": file(new URL("script.js", folder), "text/javascript"),
    "GET /page/styles.css": file(new URL("styles.css", folder), "text/css"),
    ...routes,
  };
  const listener = nodeListener(async (request) => {
    const route = all[`${request.method} ${new URL(request.url).pathname}`] ?? otherwise;
    const response = refuseOtherSites(request) ?? (await route(request));
    for (const [name, value] of Object.entries(HEADERS)) response.headers.set(name, value);
    return response;
  });
  return listen(createServer(listener));
}

export function file(url: URL, type: string): Route {
  const headers = { "content-type": `${type}; charset=utf-8` };
  return async () => new Response(await readFile(url, "utf8"), { headers });
}

/** Returns the dashboard's URL. */
export function startDashboard(q: Quorate): Promise<string> {
  return listen(createServer(createDashboard({ client: q })));
}

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}
