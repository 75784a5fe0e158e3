/** A counter as a Durable Object with SQLite on the local disk. workerd holds a response until the object's write is synced. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "../local-servers.ts";

const PACKAGE = `@cloudflare/workerd-linux-${process.arch === "x64" ? "64" : process.arch}`;
export const WORKERD: string = `${PACKAGE}@1.20270106.1`;

const WORKER = `
import { DurableObject } from "cloudflare:workers";

export class Counter extends DurableObject {
  add(bytes) {
    const state = this.ctx.storage.kv.get("state") ?? { count: 0, text: "x".repeat(bytes) };
    state.count += 1;
    this.ctx.storage.kv.put("state", state);
    return state.count;
  }

  read() {
    return this.ctx.storage.kv.get("state")?.count ?? 0;
  }
}

export default {
  async fetch(request, env) {
    const [, , key, method] = new URL(request.url).pathname.split("/");
    return Response.json(await env.COUNTER.getByName(key)[method](await request.json()));
  },
};`;

export function workerdCommand(project: string, directory: string, port: number): Command {
  const config = `
using Workerd = import "/workerd/workerd.capnp";

const config :Workerd.Config = (
  sockets = [(name = "http", address = "127.0.0.1:${port}", http = (), service = "main")],
  services = [
    (name = "data", disk = (path = "data", writable = true)),
    (name = "main", worker = (
      modules = [(name = "worker.js", esModule = embed "worker.js")],
      compatibilityDate = "2027-01-01",
      durableObjectStorage = (localDisk = "data"),
      durableObjectNamespaces = [(className = "Counter", uniqueKey = "counter", enableSql = true)],
      bindings = [(name = "COUNTER", durableObjectNamespace = "Counter")],
    )),
  ],
);`;
  mkdirSync(join(directory, "data"));
  writeFileSync(join(directory, "worker.js"), WORKER);
  writeFileSync(join(directory, "config.capnp"), config);
  return { program: join(project, "node_modules", PACKAGE, "bin/workerd"), args: ["serve", "config.capnp"] };
}
