/** The chat's address, which serves the page and passes every other request to the front end. */
import { servePage } from "../../methods/support/site.ts";
import { createFrontEnd } from "../app/front-end.ts";
import type { System } from "./system.ts";

/** Returns the site's URL. */
export function startSite(system: System): Promise<string> {
  const owners = async (): Promise<Response> =>
    Response.json({
      rooms: await system.rooms(),
      processes: Array.from(system.owners, ({ name, pid, state }) => ({ name, pid, state })),
    });
  return servePage(new URL("page/", import.meta.url), { "GET /page/owners": owners }, createFrontEnd(system.q));
}
