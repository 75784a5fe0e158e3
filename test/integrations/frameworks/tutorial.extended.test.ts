/**
 * Follows docs/start/tutorial.md. Every file, command and expected output comes from the page, with other ports, and with a
 * tarball of the installed package (`--package`) in place of the clone. The stores run side by side, each in a copy of
 * the project, because a recovery takes half a minute.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { basename, delimiter, dirname } from "node:path";
import { type TestContext, test } from "node:test";
import { manifest } from "../../../scripts/package/project.mjs";
import { blocksIn, read } from "../../manual/page.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing, type Program } from "../../support/programs.ts";
import { type Call, caller } from "../dashboard/fixture.ts";
import { Application, installed, missingFor, type Running, WAIT } from "./application.ts";

const CURL: Program = { name: "curl", package: "curl", probe: ["curl", "--version"] };
const skip = missingFor(POSTGRES) || missing(CURL);
const PROJECT = "print-service";
const ENVIRONMENT = {
  PATH: dirname(process.execPath) + delimiter + process.env["PATH"],
  no_proxy: "127.0.0.1",
  npm_config_audit: "false",
  npm_config_prefer_offline: "true",
  npm_config_update_notifier: "false",
};

const tutorial = read("docs/start/tutorial.md");
const blocks = blocksIn(tutorial);
const unused = new Set(blocks.map(({ text }) => text));

/** Returns the only block of the page that starts with `start`. */
function block(start: string): string {
  const [found, ...others] = blocks.filter(({ text }) => text.startsWith(start));
  assert.ok(found !== undefined && others.length === 0, `exactly one block must start with ${start}`);
  unused.delete(found.text);
  return found.text;
}

/** Presses Ctrl-C, which signals the whole process group. */
async function interrupt({ child, ended }: Running): Promise<void> {
  process.kill(-Number(child.pid), "SIGINT");
  await ended;
}

/** A reader who has installed the package and saved the files. */
class Reader {
  /** Calls the API of the dashboard in web.ts. */
  readonly dashboard: Call;
  readonly #app: Application;
  readonly #ports: Readonly<Record<string, number>>;

  private constructor(app: Application, ports: Readonly<Record<string, number>>) {
    this.#app = app;
    this.#ports = ports;
    this.dashboard = caller(`http://127.0.0.1:${ports["3000"]}/dashboard/`);
  }

  /** @param ports the replacement for each port of the page, other than the web server's */
  static async create(t: TestContext, project: string, ports: Record<string, number> = {}): Promise<Reader> {
    const app = new Application(t);
    execFileSync("cp", ["-a", project, app.directory]);
    const reader = new Reader(app, { ...ports, 3000: await freePort() });
    for (const file of ["store.ts", "web.ts", "worker.ts"]) app.write(`${PROJECT}/${file}`, reader.block(`// ${file}`));
    app.write(`${PROJECT}/tsconfig.json`, reader.block("{"));
    return reader;
  }

  block(start: string): string {
    return block(start).replace(/\b\d{4}\b/g, (number) => String(this.#ports[number] ?? number));
  }

  replaceStore(line: string): void {
    assert.match(line, /^.+\n$/, "the change must be one line");
    this.#app.edit(`${PROJECT}/store.ts`, /^export const q = .+\n/m, line);
  }

  async checkTypes(): Promise<void> {
    assert.equal(await this.run(this.block("npx tsc")), "");
  }

  start(command: string): Running {
    return this.#app.start(["-ec", `cd ${PROJECT}; exec ${command}`], ENVIRONMENT, "sh");
  }

  /** Runs commands, and returns their standard output. curl writes a progress meter to standard error. */
  async run(commands: string, env: object = {}): Promise<string> {
    const running = this.#app.start(["-ec", `cd ${PROJECT}; ${commands}`], { ...ENVIRONMENT, ...env }, "sh");
    let printed = "";
    running.child.stdout?.on("data", (chunk) => (printed += chunk));
    assert.equal(await running.ended, 0, running.output);
    return printed;
  }

  async startWeb(): Promise<Running> {
    const web = this.start(this.block("node web.ts"));
    await web.prints(/\n/);
    assert.equal(web.output, this.block("Dashboard:"));
    return web;
  }

  async startWorker(): Promise<Running> {
    const worker = this.start(this.block("node worker.ts"));
    await worker.prints(/\n/);
    assert.equal(worker.output, this.block("Worker 4711").replace("4711", String(worker.child.pid)));
    worker.output = "";
    return worker;
  }

  /** Waits until the dashboard shows these workers, this holder of the lock, and this state of the book. */
  async sees(workers: readonly Running[], holder: Running | null, state: string, attempts?: number): Promise<void> {
    const expected = {
      workers: new Set(workers.map(({ child }) => child.pid)),
      holders: holder === null ? [] : [holder.child.pid],
      book: { state, attempts },
    };
    const check = async (): Promise<void> => {
      const { rows } = await this.dashboard("listWorkers", {});
      const { claims } = await this.dashboard("getLock", { kind: "lock", name: "printer" });
      const { tasks } = await this.dashboard("listTasks", { type: "print" });
      const book = tasks.find(({ input }) => input?.includes("book"));
      const shown = {
        workers: new Set(rows.map(({ pid }) => pid)),
        holders: claims.map(({ label }) => Number(label.split(":").at(-1))),
        book: { state: book?.state, attempts: book?.attempts },
      };
      assert.deepEqual(shown, expected);
    };
    await eventually(`the dashboard shows ${workers.length} workers and a ${state} book`, check, {
      ...WAIT,
      everyMs: 250,
    });
  }
}

/** Step 3, once the processes run. */
async function printTwoDocuments(reader: Reader, workers: readonly Running[]): Promise<void> {
  const listed = async (): Promise<void> => assert.equal((await reader.dashboard("listWorkers", {})).rows.length, 2);
  await eventually("both workers are listed", listed, WAIT);
  const order: string[] = [];
  for (const { child } of workers) {
    child.stdout?.on("data", (chunk) => order.push(...(String(chunk).match(/^\w+(?=: page)/gm) ?? [])));
  }
  const commands = reader.block('curl -X POST "http://127.0.0.1:3000/print?name=letter');
  assert.equal(await reader.run(commands), reader.block("Queued letter"));
  const summary = async (): Promise<void> =>
    assert.equal(await reader.run(reader.block("curl http")), reader.block("Documents printed"));
  await eventually("the schedule updates the summary", summary, { ...WAIT, everyMs: 500 });

  const invoice = reader.block("invoice:");
  const outputs = workers.map(({ output }) => output).sort();
  assert.deepEqual(outputs, [invoice, invoice.replaceAll("invoice", "letter")]);
  assert.match(order.join(), /^(\w+),\1,(\w+),\2$/, "the pages are mixed");
  for (const worker of workers) worker.output = "";
}

async function queueBook(reader: Reader): Promise<void> {
  assert.equal(await reader.run(reader.block('curl -X POST "http://127.0.0.1:3000/print?name=book')), "Queued book\n");
}

/** Step 4, once the book is queued. Returns the surviving worker. */
async function killPrintingWorker(reader: Reader, workers: readonly Running[]): Promise<Running> {
  const printing = (): Running => workers.find(({ output }) => output.includes("page 3 ")) ?? assert.fail();
  const victim = await eventually("a worker prints page 3", printing, WAIT);
  const survivor = workers.find((worker) => worker !== victim) as Running;
  await interrupt(victim);
  const last = Number(/page (\d+) of 20\n$/.exec(victim.output)?.[1]);

  await reader.sees(workers, victim, "running");
  await reader.sees([survivor], survivor, "running");
  await reader.sees([survivor], null, "done", 2);

  // The kill can come before or after the last page's checkpoint.
  const first = Number(/page (\d+)/.exec(survivor.output)?.[1]);
  assert.ok(first === last || first === last + 1, `page ${first} follows page ${last}`);
  const start = reader.block("book:").replace(/page (\d+)/g, (_, page) => `page ${Number(page) - 4 + first}`);
  assert.equal(survivor.output.slice(0, start.length), start);
  assert.match(survivor.output, /^book: attempt 2.*\n(book: page \d+ of 20\n)+$/);
  assert.match(survivor.output, /page 20 of 20\n$/);
  return survivor;
}

async function stop(reader: Reader, web: Running, worker: Running): Promise<void> {
  assert.equal(web.output, reader.block("Dashboard:"));
  await interrupt(web);
  await interrupt(worker);
}

async function followSteps3And4(reader: Reader, whileRunning?: () => Promise<void>): Promise<void> {
  const web = await reader.startWeb();
  const workers = await Promise.all([reader.startWorker(), reader.startWorker()]);
  await printTwoDocuments(reader, workers);
  await queueBook(reader);
  await whileRunning?.();
  const survivor = await killPrintingWorker(reader, workers);
  await stop(reader, web, survivor);
}

async function install(t: TestContext): Promise<string> {
  const app = new Application(t);
  const tarball = app.path("quorate.tgz");
  execFileSync("tar", ["-czf", tarball, "-C", dirname(installed), basename(installed)]);
  await app.run(
    ["-ec", block("mkdir").replace("npm pack /path/to/quorate", `cp ${tarball} quorate-${manifest.version}.tgz`)],
    ENVIRONMENT,
    "sh",
  );
  return app.path(PROJECT);
}

test("the tutorial works as written", { skip, concurrency: true }, async (t) => {
  const project = await install(t);

  const embedded = t.test("embedded", async (t) => {
    const reader = await Reader.create(t, project);
    await reader.checkTypes();
    await followSteps3And4(reader);
  });

  const hostKilled = t.test("embedded, if the killed worker hosts the directory", async (t) => {
    const reader = await Reader.create(t, project);
    const host = await reader.startWorker();
    const web = await reader.startWeb();
    await queueBook(reader);
    await host.prints(/attempt 1/);
    await stop(reader, web, await killPrintingWorker(reader, [host, await reader.startWorker()]));
  });

  const postgres = t.test("PostgreSQL", async (t) => {
    const server = await PostgresServer.start({ hba: ["host all tutorial 127.0.0.1/32 scram-sha-256"] });
    const reader = await Reader.create(t, project, { 5432: server.port });
    t.after(() => server.stop());
    await reader.run(reader.block("npm install pg"));
    // The URL of the test's superuser takes the place of sudo.
    const psql = `${server.program("psql")} -d ${server.connectionString}`;
    await reader.run(reader.block("sudo").replace("sudo -u postgres psql", psql));
    reader.replaceStore(reader.block('export const q = await (await import("quorate/postgres"))'));
    await reader.checkTypes();
    await followSteps3And4(reader);
    assert.equal(
      await reader.run("ls"),
      `node_modules\npackage-lock.json\npackage.json\nquorate-${manifest.version}.tgz\nstore.ts\ntsconfig.json\nweb.ts\nworker.ts\n`,
    );
  });

  const cluster = t.test("cluster, if a member is killed too", async (t) => {
    const base = await freePort([1, 100, 101, 200, 201]);
    const reader = await Reader.create(t, project, { 2379: base, 2479: base + 100, 2579: base + 200 });
    const dev = reader.start(`${reader.block("npx quorate dev").trim()} --base-port ${base} --dashboard-port 0`);
    await dev.prints(/^Ready/m);
    reader.replaceStore(reader.block("export const q = await quorate.connect"));
    await reader.checkTypes();
    await followSteps3And4(reader, async () => {
      assert.equal((await reader.dashboard("getCluster", {})).members.length, 3);
      process.kill(Number(execFileSync("pgrep", ["-f", `listen-client-urls=http://127.0.0.1:${base} `])), "SIGKILL");
      await dev.prints(/m1 has restarted/);
    });
    await interrupt(dev);
  });

  await Promise.all([embedded, hostKilled, postgres, cluster]);
  assert.deepEqual([...unused], [], "no block may be left out");
});
