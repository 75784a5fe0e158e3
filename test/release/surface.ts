/**
 * Lists the names that users depend on, one per line. Every line that was recorded for a release must also appear in
 * the list for the current code.
 */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Client, credentials, status } from "@grpc/grpc-js";
import type { Command } from "commander";
import type * as Program from "../../src/cli/program.ts";
import type * as Terminal from "../../src/cli/terminal.ts";
import { entryPoints, importEntryPoint } from "./releases.ts";
import { Server } from "./server.ts";

/** A request body that is neither JSON nor protobuf, so an existing route rejects it without executing anything. */
const MALFORMED = Buffer.from([0xff]);

export async function recordSurface(checkout: string): Promise<string[]> {
  await using server = await Server.create();
  await server.start(checkout);
  return [
    ...(await exportsOf(checkout)),
    ...(await commandsOf(checkout)),
    ...(await metricsOf(server)),
    ...(await servedRoutes(server, await candidateRoutes(checkout, server))),
  ];
}

export async function exportsOf(checkout: string): Promise<string[]> {
  const lines: string[] = [];
  for (const subpath of Object.keys(entryPoints(checkout))) {
    for (const [name, value] of Object.entries(await importEntryPoint<object>(checkout, subpath))) {
      lines.push(`export ${join("quorate", subpath)} ${name} ${typeof value}`);
    }
  }
  return lines;
}

/**
 * Reads the command tree in this process. Running `--help` instead would omit hidden flags, and would need one process
 * per subcommand.
 */
export async function commandsOf(checkout: string): Promise<string[]> {
  const cli = (await import(join(checkout, "src/cli/program.ts"))) as typeof Program;
  const io = (await import(join(checkout, "src/cli/terminal.ts"))) as typeof Terminal;
  return usages(await cli.createProgram(io.processTerminal()), "cli");
}

/**
 * Returns one line for each accepted argument count, flag spelling, choice and environment variable of the command and
 * its subcommands.
 */
function usages(command: Command, parent: string): string[] {
  const positionals = command.registeredArguments;
  const forms: string[] = [];
  for (let count = positionals.filter(({ required }) => required).length; count <= positionals.length; count++) {
    forms.push(`(${count} arguments)`);
  }
  if (positionals.at(-1)?.variadic === true) forms.push("(more arguments)");
  if (!command.options.some(({ mandatory }) => mandatory)) forms.push("(no required flag)");
  for (const { short, long, required, optional, argChoices, envVar } of command.options) {
    for (const flag of [short, long].filter((spelling) => spelling !== undefined)) {
      if (!required) forms.push(flag);
      if (required || optional) forms.push(...(argChoices ?? ["VALUE"]).map((value) => `${flag} ${value}`));
    }
    if (envVar !== undefined) forms.push(`$${envVar}`);
  }
  return [command.name(), ...command.aliases()].flatMap((name) => [
    ...forms.map((form) => `${parent} ${name} ${form}`),
    ...command.commands.flatMap((child) => usages(child, `${parent} ${name}`)),
  ]);
}

export async function metricsOf(server: Server): Promise<string[]> {
  return [...(await server.metrics()).matchAll(/^# TYPE (.+)$/gm)].map(([, metric]) => `metric ${metric}`);
}

/** Returns the entries of `routes`, such as "route GET /health", that the server implements. */
export async function servedRoutes({ url }: Server, routes: readonly string[]): Promise<string[]> {
  const client = new Client(new URL(url).host, credentials.createInsecure());
  const isServed = async (method: string, path: string): Promise<boolean> => {
    if (method === "gRPC") {
      return await new Promise((resolve, reject) => {
        client.makeUnaryRequest(
          path,
          () => MALFORMED,
          () => null,
          null,
          (error) => {
            if (error?.code === status.UNAVAILABLE) reject(error);
            else resolve(error?.code !== status.UNIMPLEMENTED);
          },
        );
      });
    }
    const response = await fetch(url + path, method === "POST" ? { method, body: MALFORMED } : {});
    await response.body?.cancel();
    return response.status === (method === "POST" ? 400 : 200);
  };
  const served: string[] = [];
  try {
    for (const route of routes) {
      const [, method = "", path = ""] = route.split(" ");
      if (await isServed(method, path)) served.push(route);
    }
  } finally {
    client.close();
  }
  return served;
}

async function candidateRoutes(checkout: string, { url }: Server): Promise<string[]> {
  const read = (pattern: string): string[] =>
    globSync(join(checkout, pattern)).map((file) => readFileSync(file, "utf8"));
  const routes = new Set(["GET /health", "GET /version", "GET /metrics"]);
  for (const probe of ["/livez", "/readyz"]) {
    routes.add(`GET ${probe}`);
    const checks = await (await fetch(`${url}${probe}?verbose`)).text();
    for (const [, check] of checks.matchAll(/\[\+\](\w+)/g)) routes.add(`GET ${probe}/${check}`);
  }
  for (const source of read("src/**/*.ts")) {
    for (const [, path] of source.matchAll(/"(\/v3\/[\w/-]+)"/g)) routes.add(`POST ${path}`);
  }
  for (const proto of read("proto/**/*.proto")) {
    const service = `${/^package (.+);/m.exec(proto)?.[1]}.${/^service (\w+)/m.exec(proto)?.[1]}`;
    for (const [, method] of proto.matchAll(/^\s*rpc (\w+)/gm)) routes.add(`gRPC /${service}/${method}`);
  }
  return [...routes].sort().map((route) => `route ${route}`);
}
