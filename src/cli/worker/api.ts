/** Serves the HTTP API of `quorate worker`. */
import { createServer } from "node:http";
import type { WorkerProcessOptions } from "../../api/worker-module.ts";
import type { Address } from "../../environment.ts";
import type { TaskApiOptions } from "../../integrations/http/api/options.ts";
import { taskApi } from "../../integrations/http/api/task-api.ts";
import * as is from "../../shared/arguments/rules.ts";
import { bind } from "../../shared/node/bind.ts";
import { oneLine, usageError } from "../failure.ts";
import { endsWithin } from "./shutdown.ts";

/** How long the last calls may take, and then their responses. */
const CLOSE_TIMEOUT_MS = 2_000;

export async function serveApi(
  defined: TaskApiOptions["types"],
  options: WorkerProcessOptions["api"],
  address: Address,
): Promise<AsyncDisposable & { readonly url: string }> {
  if (options === undefined)
    throw usageError(
      "--api-port needs settings in the module: export const quorateWorker = { api: { types, authorize } }",
    );
  const names = is.arrayOf(is.oneOf(...defined.map(({ name }) => name)), 1)(
    options.types,
    "quorateWorker",
    "api.types",
  );
  const api = taskApi({ ...options, types: defined.filter(({ name }) => names.includes(name)) } as TaskApiOptions);
  let isClosing = false;
  const server = createServer((request, response) => {
    response.once("close", () => isClosing && server.closeIdleConnections());
    api(request, response);
  });
  const { host, port } = await bind(server, address).catch((error: unknown) => {
    throw usageError(`cannot serve the task API (${oneLine(error)}): choose another --api-host or --api-port`);
  });
  return {
    url: `http://${host.includes(":") ? `[${host}]` : host}:${port}`,
    async [Symbol.asyncDispose]() {
      isClosing = true;
      const closed = new Promise((resolve) => server.close(resolve));
      await endsWithin(api.close(), CLOSE_TIMEOUT_MS);
      await endsWithin(closed, CLOSE_TIMEOUT_MS);
      server.closeAllConnections();
    },
  };
}
