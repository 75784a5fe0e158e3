/** Starts a dashboard, and an embedded member unless endpoints are given. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { DashboardOptions } from "../../../src/dashboard/server/index.ts";
import type { ErrorBody, Input, Output, RouteName } from "../../../src/dashboard/server/protocol.ts";
import type { AsOf, Shown } from "../../../src/dashboard/server/routes/as-shown.ts";
import { serveDashboard } from "../../../src/dashboard/server/server.ts";
import { connect, type Quorate, start } from "../../../src/index.ts";
import { freeUrl } from "../../support/ports.ts";

/** Calls a dashboard API route. Rejects with an error that has the response's `status` and `code`. */
export type Call = <Name extends RouteName>(name: Name, input: Input<Name>) => Promise<Output<Name>>;

/** For an action's input: as if the page had just shown the item. */
export const NOW: AsOf = { asOf: Number.MAX_SAFE_INTEGER };
export const FAILED: Shown = { ...NOW, state: "failed" };
export const WAITING: Shown = { ...NOW, state: "waiting" };

/** The error of an action whose subject has changed. */
export const CHANGED = { status: 409, code: "CONFLICT" };

export interface DashboardUnderTest extends AsyncDisposable {
  readonly q: Quorate;
  /** The dashboard's base URL, with a trailing slash. */
  readonly url: string;
  readonly endpoints: readonly string[];
  readonly call: Call;
  close(): Promise<void>;
}

export async function startDashboard(
  options: Pick<DashboardOptions, "readOnly" | "allowedHosts"> & { readonly endpoints?: readonly string[] } = {},
): Promise<DashboardUnderTest> {
  const dataDir = mkdtempSync(join(tmpdir(), "quorate-dashboard-"));
  const endpoints = options.endpoints ?? [await freeUrl()];
  const member = options.endpoints ? undefined : await start({ dataDir, listenClientUrls: endpoints });
  const connection = { connectTimeoutMs: 60_000, timeoutMs: 60_000 };
  const q = await connect(endpoints, { ...connection, sessionTtlMs: 120_000 });
  // Waits for the first election.
  await q.kv.get("ready");
  const server = await serveDashboard({ host: "127.0.0.1", port: 0 }, { ...options, endpoints, connection });
  const close = async (): Promise<void> => {
    await server.close();
    await q.close({ timeoutMs: 5_000 });
    await member?.close();
    rmSync(dataDir, { recursive: true, force: true });
  };
  return { q, url: server.url, endpoints, call: caller(server.url), close, [Symbol.asyncDispose]: close };
}

/** Counts the failed tasks that match, as "Retry all failed" does. Returns the input of `changeTasks`, but for the operation. */
export async function countFailed(
  call: Call,
  filter: { readonly type: string; readonly prefix?: string },
): Promise<Omit<Input<"changeTasks">, "operation">> {
  const { tasks } = await call("findTasks", { ...filter, state: "failed" });
  return { ...filter, state: "failed", tasks: tasks.map(({ id, state, asOf }) => ({ id, state, asOf })) };
}

export function post(url: string, input: unknown, headers: Record<string, string> = {}): Promise<Response> {
  const body = JSON.stringify(input);
  // No keep-alive: on a stalled machine, the server may close an idle connection just as it is reused.
  return fetch(url, {
    method: "POST",
    body,
    headers: { "content-type": "application/json", connection: "close", ...headers },
  });
}

/** Returns a function that calls routes as one visitor, with its own session cookie. */
export function caller(url: string): Call {
  let cookie = "";
  return async (name, input) => {
    if (cookie === "" && url.includes("?token=")) {
      const page = await fetch(url, { method: "HEAD", headers: { connection: "close" } });
      cookie = page.headers.get("set-cookie")?.split(";")[0] ?? "";
    }
    const response = await post(`${url.split("?")[0]}api/${name}`, input, { cookie });
    cookie = response.headers.get("set-cookie")?.split(";")[0] ?? cookie;
    const body = await response.json();
    if (response.ok) return body as never;
    const { code, message } = (body as ErrorBody).error;
    throw Object.assign(new Error(message), { code, status: response.status });
  };
}
