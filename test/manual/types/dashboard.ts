/** Checked by the compiler, never run: `fetch` needs no check. */
import type { Dashboard } from "../../../src/dashboard/server/index.ts";

declare const dashboard: Dashboard;
declare const request: Request;
declare function serve(options: { fetch: (request: Request, env: unknown) => Promise<Response> }): void;

(await dashboard.fetch(request)) satisfies Response;
serve({ fetch: dashboard.fetch });
// @ts-expect-error a framework's context is not a request
await dashboard.fetch({ req: { raw: request } });
