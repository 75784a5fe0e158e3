/** Compiles and runs the NestJS guide as the manual prints it. test/integrations/nestjs has the detailed tests. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { start } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { freeUrl } from "../../support/ports.ts";
import { post } from "../dashboard/fixture.ts";
import { linksBelow, linksOf } from "../dashboard/mounted.ts";
import { Application, missingFor, WAIT } from "./application.ts";
import { NEST_11, NEST_12 } from "./packages.ts";

/** The settings of `nest new` that affect the output. */
const COMPILER_OPTIONS = {
  module: "nodenext",
  target: "ES2023",
  isolatedModules: true,
  emitDecoratorMetadata: true,
  experimentalDecorators: true,
  skipLibCheck: true,
  strict: true,
  types: ["node"],
  rootDir: "src",
  outDir: "dist",
};

const GUARD = `
  import { type CanActivate, type ExecutionContext, Injectable, Scope } from "@nestjs/common";

  @Injectable({ scope: process.env.ADAPTER === "fastify" ? Scope.REQUEST : Scope.DEFAULT })
  export class AdminGuard implements CanActivate {
    canActivate(context: ExecutionContext) {
      return !("x-not-admin" in context.switchToHttp().getRequest().headers);
    }
  }`;

/** A provider of the root module, whose hooks Nest would otherwise run first on shutdown and last on start. */
const PROBE = `
  import { Inject, Injectable, Scope } from "@nestjs/common";
  import { REQUEST } from "@nestjs/core";
  import { Quorate, type RunningTask } from "quorate";
  import { ProcessTask } from "quorate/nestjs";

  @Injectable()
  export class Pool {
    isOpen = false;
    constructor(readonly q: Quorate) {}
    async onApplicationBootstrap() {
      await this.q.tasks.type("scoped").submit(null, { id: "early" });
      await new Promise((resolve) => setTimeout(resolve, 100));
      this.isOpen = true;
    }
    onModuleDestroy() {
      this.isOpen = false;
    }
    async onApplicationShutdown() {
      console.log("late result:", await this.q.tasks.type("slow").handle("late").result());
    }
    @ProcessTask("slow")
    async slow() {
      const signal = new Promise((resolve) => process.once("SIGTERM", resolve));
      console.log("waiting for SIGTERM");
      await signal;
      await new Promise((resolve) => setTimeout(resolve, 100));
      return this.isOpen;
    }
  }

  @Injectable({ scope: Scope.REQUEST })
  export class Scoped {
    constructor(@Inject(REQUEST) readonly context: RunningTask, readonly pool: Pool) {}
    @ProcessTask("scoped")
    async run() {
      console.log("scoped:", this.context.id, this.pool.isOpen);
      await this.pool.q.queue("bounces").send("bo@example.com");
      await this.pool.q.schedules.trigger("digest");
      await this.pool.q.tasks.type("slow").submit(null, { id: "late" });
    }
  }`;

/** Adds a choice of adapter, a global prefix and a global guard to the guide's main.ts. */
const CREATE = `
  const app = process.env.ADAPTER === "fastify"
    ? await NestFactory.create(AppModule, new (await import("@nestjs/platform-fastify")).FastifyAdapter())
    : await NestFactory.create(AppModule);
  app.setGlobalPrefix("v1");
  app.useGlobalGuards({ canActivate: (context) => !("x-stranger" in context.switchToHttp().getRequest().headers) });`;

const STANDALONE = `
  import { NestFactory } from "@nestjs/core";
  import { Quorate } from "quorate";
  import { AppModule } from "./app.module.js";

  void NestFactory.createApplicationContext(AppModule).then((app) => {
    setTimeout(async () => {
      const task = await app.get(Quorate).tasks.type<string, { sentTo: string }>("welcome").submit("ada@example.com");
      console.log("result:", (await task.result()).sentTo);
      await app.close();
    }, 500).unref();
  });`;

async function assertDashboard(base: string, adapter: string): Promise<void> {
  // On Fastify, Nest cannot route a path with a trailing slash.
  for (const address of [`${base}?from=menu`, ...(adapter === "express" ? [`${base}/`] : [])]) {
    const page = await fetch(address, { redirect: "manual" });
    assert.deepEqual(linksOf(await page.text(), address), linksBelow(base));
  }
  assert.match(await (await fetch(`${base}/app.js`)).text(), /createRoot/);
  assert.equal((await fetch(`${base}/package.json`)).status, 404);
  // The error quotes the value, which shows that the request body reached the dashboard.
  assert.match(await (await post(`${base}/api/login`, { name: 42 })).text(), /name is 42/);
  for (const headers of [{ "x-not-admin": "1" }, { "x-stranger": "1" }]) {
    for (const path of ["", "/app.js"]) assert.equal((await fetch(base + path, { headers })).status, 403);
  }
  for (const headers of [{}, { "x-not-admin": "1" }, { "x-stranger": "1" }, { origin: "http://other.example" }]) {
    const { status } = await post(`${base}/api/session`, {}, headers);
    assert.equal(status, Object.keys(headers).length === 0 ? 200 : 403, JSON.stringify(headers));
  }
}

for (const nest of [NEST_11, NEST_12]) {
  for (const [type, adapter, mode] of [
    ["commonjs", "express", "embedded"],
    ["module", "fastify", "remote"],
  ]) {
    test(`${nest.name}, ${type}, ${adapter}, ${mode}`, { skip: missingFor(nest) }, async (t) => {
      const app = new Application(t, nest);
      app.copyFrom("docs/jobs/nestjs.md");
      app.write("package.json", { type });
      app.write("tsconfig.json", { compilerOptions: COMPILER_OPTIONS });
      app.write("src/admin.guard.ts", GUARD);
      app.write("src/probe.ts", PROBE);
      app.edit("src/app.module.ts", "[MailService]", "[MailService, Pool, Scoped]");
      app.edit("src/app.module.ts", /^/, 'import { Pool, Scoped } from "./probe.js";\n');
      app.edit("src/main.ts", /const app = .*/, CREATE);
      app.write("src/standalone.ts", STANDALONE);
      await app.run(["node_modules/typescript/bin/tsc"]);

      const [origin, endpoints] = [await freeUrl(), mode === "remote" ? await freeUrl() : undefined];
      await using _server = endpoints && (await start({ dataDir: app.path("server"), listenClientUrls: [endpoints] }));
      const env = { PORT: new URL(origin).port, ADAPTER: adapter, QUORATE_ENDPOINTS: endpoints };
      const server = app.start(["dist/main.js"], env);
      for (const line of [
        /scoped: early true/,
        /Bounced: bo@example.com/,
        /Sending the digest/,
        /waiting for SIGTERM/,
      ]) {
        await server.prints(line);
      }

      const submit = async () => await (await post(`${origin}/v1/mail`, { address: "ada@example.com" })).json();
      const { id } = await eventually("the server listens", submit, WAIT);
      const isDone = async () => {
        const { result } = await (await fetch(`${origin}/v1/mail/${id}`)).json();
        assert.deepEqual(result, { sentTo: "ada@example.com" });
      };
      await eventually("the task is done", isDone, WAIT);
      assert.equal((await fetch(`${origin}/v1/mail/unknown`)).status, 404);
      await assertDashboard(`${origin}/v1/admin/quorate`, adapter);

      assert.equal(await server.stop(), "SIGTERM");
      assert.match(server.output, /late result: true/);
      assert.doesNotMatch(server.output, /warn|error/i);

      // Without an HTTP server, only the workers keep the process alive, and it exits once they have stopped.
      assert.match(await app.run(["dist/standalone.js"], env), /result: ada@example.com/);
    });
  }
}
