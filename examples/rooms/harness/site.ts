/** The chat's address, which serves the page and passes every other request to the front end, and the dashboard's. */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { nodeListener } from "quorate";
import { createDashboard } from "quorate/dashboard";
import { refuseOtherSites } from "../../bank/app/other-sites.ts";
import { createFrontEnd } from "../app/front-end.ts";
import type { System } from "./system.ts";

const HEADERS = {
  "content-security-policy": "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

/** Returns the site's URL. */
export async function startSite(system: System): Promise<string> {
  const frontEnd = createFrontEnd(system.q);
  const routes: Readonly<Record<string, (request: Request) => Promise<Response>>> = {
    "GET /": () => file("index.html", "text/html"),
    "GET /page/script.js": () => file("script.js", "text/javascript"),
    "GET /page/styles.css": () => file("styles.css", "text/css"),
    "GET /page/owners": async () =>
      Response.json({
        rooms: await system.rooms(),
        processes: Array.from(system.owners, ({ name, pid, state }) => ({ name, pid, state })),
      }),
  };
  const server = createServer(
    nodeListener(async (request) => {
      const route = routes[`${request.method} ${new URL(request.url).pathname}`] ?? frontEnd;
      const response = refuseOtherSites(request) ?? (await route(request));
      for (const [name, value] of Object.entries(HEADERS)) response.headers.set(name, value);
      return response;
    }),
  );
  return await listen(server);
}

/** Returns the dashboard's URL. */
export function startDashboard({ q }: System): Promise<string> {
  return listen(createServer(createDashboard({ client: q })));
}

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function file(name: string, type: string): Promise<Response> {
  const text = await readFile(new URL(`page/${name}`, import.meta.url), "utf8");
  return new Response(text, { headers: { "content-type": `${type}; charset=utf-8` } });
}
