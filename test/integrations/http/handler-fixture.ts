/** One embedded store for a test file, and endpoints that record their requests. */
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { after } from "node:test";
import { start } from "../../../src/index.ts";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { eventually } from "../../support/eventually.ts";

export const secrets = "a secret for the tests";
export const directory = mkdtempSync(join(tmpdir(), "quorate-http-handler-"));
export const q = await start({ dataDir: join(directory, "data"), sessionTtlMs: 120_000 });
after(async () => {
  await q.close();
  rmSync(directory, { recursive: true });
});

export const until = (description, check) => eventually(description, check, { withinMs: 15_000 });

export async function listen(t, listener, port = 0) {
  const server = createServer(listener).listen(port, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

/** `respond` returns `[status, body, headers]`, or nothing if it handles the response itself. */
export async function endpoint(t, respond, { port, head = () => 405 } = {}) {
  const tasks = [];
  const listener = async (request, response) => {
    if (request.method === "HEAD") return void response.writeHead(head()).end();
    const raw = await buffer(request);
    const task = JSON.parse(raw.toString());
    tasks.push(task);
    const [status, body, headers] = (await respond(task, { request, response, raw })) ?? [];
    if (status) response.writeHead(status, headers).end(typeof body === "string" ? body : JSON.stringify(body));
  };
  return { url: await listen(t, listener, port), tasks };
}

let names = 0;
export const newName = () => `type-${++names}`;

export function serve(t, url, { http, concurrency = 1, name = newName(), ...options } = {}) {
  const type = q.tasks.define(name, httpHandler(url, { secrets, ...http }), {
    attempts: 1,
    retry: () => 0,
    ...options,
  });
  const worker = type.start({ concurrency });
  const failures = [];
  worker.on("failed", (failure) => failures.push(failure));
  t.after(() => worker.drain({ timeoutMs: 30_000 }));
  return { type, worker, failures, run: async (input) => await (await type.submit(input)).result() };
}

/** Resolves with the next warning about the endpoint. */
export function outage(url) {
  return new Promise((resolve) => {
    process.on("warning", function listener({ code, message }) {
      if (code !== "QUORATE_ENDPOINT_DOWN" || !message.includes(url)) return;
      process.off("warning", listener);
      resolve(message);
    });
  });
}
