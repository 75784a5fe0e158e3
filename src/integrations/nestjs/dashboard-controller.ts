/**
 * Serves the dashboard from a controller. Middleware mounted on the HTTP adapter would bypass the application's guards.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { All, Inject, Req, Res } from "@nestjs/common";
import { createDashboard, type Dashboard, type DashboardOptions } from "../../dashboard/server/index.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";

/** Express extends Node's objects, and Fastify wraps them. */
type Request = (IncomingMessage | { readonly raw: IncomingMessage }) & {
  readonly params: { readonly first?: string; readonly second?: string };
  readonly body?: unknown;
};
type Response = ServerResponse | { readonly raw: ServerResponse; hijack(): void };

/**
 * One dashboard per controller class. A request-scoped guard makes Nest create the controller for each request, but
 * logins and connections must outlive it.
 * @internal
 */
export class Dashboards {
  readonly #byController = new Map<unknown, Dashboard>();

  /** Returns the first dashboard that this controller class passed. */
  keep(controller: unknown, dashboard: Dashboard): Dashboard {
    const kept = this.#byController.get(controller) ?? dashboard;
    this.#byController.set(controller, kept);
    return kept;
  }

  async close(): Promise<void> {
    await Promise.all([...this.#byController.values()].map((dashboard) => dashboard.close()));
  }
}

/**
 * The base class of a controller that serves the dashboard, with Express or Fastify. The subclass sets the path with
 * `Controller`, and restricts access with guards.
 */
export class QuorateDashboardController {
  /** @internal Injected by Nest. */
  declare readonly quorateDashboards: Dashboards;
  readonly #dashboard: Dashboard;

  /** @throws QuorateError `INVALID_ARGUMENT` naming the invalid option */
  constructor(options: Omit<DashboardOptions, "basePath">) {
    if ("basePath" in Object(options)) {
      throw invalidArgument(`${new.target.name}: the option basePath is not allowed: set the path with @Controller()`);
    }
    this.#dashboard = createDashboard(options);
  }

  /** @internal The handler of all routes. */
  serveQuorateDashboard(request: Request, response: Response): void {
    const dashboard = this.quorateDashboards.keep(this.constructor, this.#dashboard);
    const raw = "raw" in request ? Object.assign(request.raw, { body: request.body }) : request;
    if ("hijack" in response) response.hijack();
    const rawResponse = "hijack" in response ? response.raw : response;
    const { url } = raw;
    const path = [request.params.first, request.params.second].filter((part) => part !== undefined).join("/");
    // The dashboard reads both URLs before it returns. The application's logger reads them later.
    const { originalUrl } = raw as { originalUrl?: string };
    Object.assign(raw, { originalUrl: path === "" ? url : "/", url: `/${path}` });
    dashboard(raw, rawResponse);
    Object.assign(raw, { originalUrl, url });
  }

  // Node cannot run decorator syntax, so the decorators are called as functions.
  static {
    const { prototype } = QuorateDashboardController;
    const method = "serveQuorateDashboard";
    Inject(Dashboards)(prototype, "quorateDashboards");
    Req()(prototype, method, 0);
    Res()(prototype, method, 1);
    // Parameters, because the syntax of wildcards differs between Express and Fastify.
    All(["", ":first", ":first/:second"])(prototype, method, { value: prototype[method] });
  }
}
