/**
 * Next.js gives a page, a route handler and `instrumentation.ts` their own copies of the recipe's modules, and of a bundled
 * library. Each of two builds is deployed with only its traced files, and serves every check.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { cpSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { codeOn } from "../../manual/page.ts";
import { eventually } from "../../support/eventually.ts";
import { fromNpm } from "../../support/install.ts";
import { freeUrl } from "../../support/ports.ts";
import { PostgresServer } from "../../support/postgres-server.ts";
import { missingPostgres } from "../../support/postgres-service.ts";
import { missing } from "../../support/programs.ts";
import { post } from "../dashboard/fixture.ts";
import { Application, missingFor, WAIT } from "./application.ts";
import { NEXT } from "./packages.ts";

const PG = fromNpm("pg", ["pg@8.23.1"]);
const skip = missingFor(NEXT) || missing(PG) || missingPostgres();

const FILES = {
  "package.json": { private: true },
  "package-lock.json": {},
  "tsconfig.json": { compilerOptions: { moduleResolution: "bundler", paths: { "@/*": ["./*"] } } },
  // A result tells which copy of this module has run the task.
  "lib/handlers.ts": `const copy = crypto.randomUUID();
    export default { greet: async () => ({ copy, price: await (await fetch(process.env.PRICE_URL)).text() }) };`,
  "app/layout.js": "export default ({ children }) => <html><body>{children}</body></html>;",
  // The import is dynamic, so that the library can be loaded during a render.
  "app/page.js": `import { connection } from "next/server";
    export default async function Page() {
      await connection();
      const tasks = await (await import("@/lib/tasks")).greetTasks();
      return <p>{\`\${await tasks.count({ state: "waiting" })} waiting\`}</p>;
    }`,
  "app/metrics/route.js": `import { createMonitor } from "quorate/monitoring";
    import { getQuorate } from "@/lib/quorate";
    export const GET = async () => new Response(await createMonitor(await getQuorate()).metrics());`,
};

/** Returns a folder that has nothing but the build's output. */
async function deploy(t: TestContext, serverExternalPackages: readonly string[]): Promise<Application> {
  const app = new Application(t, NEXT);
  execFileSync("cp", ["-aln", join(PG.directory, "node_modules"), app.directory]);
  app.copyFrom("docs/jobs/nextjs.md");
  // nextjs-dashboard.extended.test.ts builds that route.
  rmSync(app.path("app/admin"), { recursive: true });
  for (const [file, content] of Object.entries(FILES)) app.write(file, content);
  app.edit("instrumentation.ts", '=== "nodejs"', '=== "nodejs" && !process.env.PAGE_FIRST');
  const hosted = codeOn("docs/postgres/hosted.md").find(({ source }) => source.text.startsWith("// submit.ts"));
  app.write("app/submit/route.ts", hosted.source.text);
  // The other settings turn off the update check, and save time.
  const experimental = { agentUpgrade: false, turbopackSourceMaps: false, turbopackFileSystemCacheForBuild: false };
  const settings = {
    output: "standalone",
    serverExternalPackages,
    typescript: { ignoreBuildErrors: true },
    experimental,
  };
  app.write("next.config.mjs", `export default ${JSON.stringify(settings)};`);
  assert.doesNotMatch(await app.run(["node_modules/next/dist/bin/next", "build"]), /Turbopack build encountered/);
  const host = new Application(t);
  cpSync(app.path(".next/standalone"), host.directory, { recursive: true, verbatimSymlinks: true });
  return host;
}

async function serve(t: TestContext, host: Application, env: object) {
  let price = 0;
  const shop = createServer((_, response) => response.end(String(++price)));
  await once(shop.listen(0, "127.0.0.1"), "listening");
  t.after(() => shop.close().closeAllConnections());
  const origin = await freeUrl();
  const PRICE_URL = `http://127.0.0.1:${shop.address().port}/`;
  const next = host.start(["server.js"], { HOSTNAME: "127.0.0.1", PORT: new URL(origin).port, PRICE_URL, ...env });
  t.after(() => next.stop());
  await next.prints(/Ready in/);
  const get = async (path: string) => await (await fetch(origin + path)).text();
  const runTask = async () => {
    const { id } = await (await post(`${origin}/api/greetings`, { name: "Ada" })).json();
    const read = async () => JSON.parse(await get(`/api/greetings/${id}`)).result ?? assert.fail(next.output);
    return await eventually("the task is done", read, WAIT);
  };
  return { origin, next, get, runTask };
}

for (const [name, externals] of [
  ["bundled", []],
  ["not bundled", ["quorate"]],
] as const) {
  test(`a standalone build in which quorate is ${name}`, { skip }, async (t) => {
    const host = await deploy(t, externals);

    await t.test("keeps the worker of instrumentation.ts, and a route reports its metrics", async (t) => {
      const { next, get, runTask } = await serve(t, host, {});
      assert.match(await get("/metrics"), /^quorate_task_ready\{.*"greet"\} 0$/m);
      const first = await runTask();
      assert.match(await get("/"), /0 waiting/);
      const later = [await runTask(), await runTask()];
      assert.deepEqual(
        later,
        ["2", "3"].map((price) => ({ copy: first.copy, price })),
      );
      const areCounted = async () => {
        const metrics = await get("/metrics");
        assert.match(metrics, /^quorate_task_outcomes_total\{.*"done"\} 3$/m);
        assert.match(metrics, /^quorate_task_run_duration_seconds_count\{.*\} 3$/m);
      };
      await eventually("the tasks are counted", areCounted, WAIT);
      assert.doesNotMatch(next.output, /QuorateWarning|error/i);
    });

    await t.test("gives each task its own response if a page is the first to load the library", async (t) => {
      const { get, runTask } = await serve(t, host, { PAGE_FIRST: "1" });
      assert.match(await get("/"), /0 waiting/);
      const results = [await runTask(), await runTask(), await runTask()];
      assert.deepEqual(
        results,
        ["1", "2", "3"].map((price) => ({ copy: results[0].copy, price })),
      );
    });

    await t.test("includes pg for the manual's function that only submits", async (t) => {
      const postgres = await PostgresServer.start();
      const { origin, next } = await serve(t, host, { DATABASE_URL: postgres.connectionString, PAGE_FIRST: "1" });
      t.after(() => postgres.stop());
      const response = await fetch(`${origin}/submit`, { method: "POST", body: "Ada" });
      assert.equal(response.status, 202, next.output);
      await using q = await connect(postgres.connectionString);
      const { state } = await q.tasks
        .type("greet")
        .handle((await response.json()).id)
        .status();
      assert.equal(state, "waiting");
    });
  });
}
