/** Runs the scripts of docs/operations/moving.md as they are installed, on members and on PostgreSQL. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, globSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import pg from "pg";
import { connect as connectPostgres } from "../../../src/backends/postgres/index.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import { connect } from "../../../src/index.ts";
import { encrypted } from "../../../src/integrations/encryption/index.ts";
import { branchKey, outboxKey } from "../../../src/transactions/store/layout.ts";
import { blocksIn, read, root } from "../../manual/page.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { eventually as retry } from "../../support/eventually.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { HOUR_MS, untilSuspended, WAIT } from "../../upgrades/scenarios/scenario.ts";

const JQ = { name: "jq", package: "jq", probe: ["jq", "--version"] };
const OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 60_000 };
const MOVED = ["mail", "mail/eu/ü b", "render", "digest"];
/** `mail/0` is the first name after the keys of `mail`. */
const STAYING = ["mail-daily", "mail/eu", "mail/0", "invoice", "report"];
const RUNS = 3;
const INSTALLED = "node_modules/quorate/examples/move-task-types";
const codec = encrypted({ keys: [{ id: "k", secret: new Uint8Array(32).fill(7) }] });

const eventually = (description, check) => retry(description, check, { withinMs: 60_000 });

const KINDS = {
  members: {
    skip: missing(JQ),
    connect: (url) => connect(url, OPTIONS),
    start: async (t) => {
      const cluster = await ClusterUnderTest.start({ size: 1 });
      t.after(() => cluster.stop());
      return { url: cluster.endpoints[0] };
    },
  },
  PostgreSQL: {
    skip: missing(JQ) || missing(POSTGRES),
    connect: (url) => connectPostgres(url, OPTIONS),
    start: async (t) => {
      const server = await PostgresServer.start();
      t.after(() => server.stop());
      return { url: server.connectionString, server };
    },
  },
};

/**
 * Copies the scripts into a new project. Its `quorate` runs `$AFTER_RESTORE` when it has restored, and fails if its
 * arguments match the pattern `$FAIL`.
 */
function scripts(t) {
  const folder = mkdtempSync(join(tmpdir(), "quorate split-"));
  t.after(() => rmSync(folder, { recursive: true, force: true }));
  for (const path of ["examples/move-task-types/check.jq", "examples/move-task-types/split.sh"]) {
    cpSync(join(root, path), join(folder, "node_modules/quorate", path));
  }
  const command = `#!/bin/sh
case "$*" in $FAIL) echo "planned failure" >&2; exit 1;; esac
"$NODE" "$MAIN" "$@" || exit
if [ "$1" = restore ]; then eval "$AFTER_RESTORE"; fi
`;
  writeFileSync(join(folder, "quorate"), command, { mode: 0o755 });
  const env = {
    PATH: `${folder}:${process.env.PATH}`,
    NODE: process.execPath,
    MAIN: join(root, "src/cli/main.ts"),
    NODE_COMPILE_CACHE: join(folder, "cache"),
    QUORATE_COMMAND_TIMEOUT: "60s",
  };
  const run = (file, args, more = {}) =>
    new Promise((resolve) => {
      execFile(file, args, { cwd: folder, env: { ...env, ...more } }, (error, stdout, stderr) =>
        resolve({ code: error?.code ?? 0, stdout, stderr }),
      );
    });
  return {
    folder,
    run,
    split: (args, more) => run("bash", [`${INSTALLED}/split.sh`, ...args], more),
    backups: () => globSync("before-split-*/backup.jsonl", { cwd: folder }),
    check: async (file, ...types) => {
      const { code, stdout, stderr } = await run("jq", [
        "-nr",
        "-f",
        `${INSTALLED}/check.jq`,
        file,
        "--args",
        ...types,
      ]);
      assert.equal(code, 0, stderr);
      return stdout.split("\n").slice(0, -1);
    },
  };
}

/** Defines every type. `effects` gets a line for each run of a handler or step. */
function define(q, effects) {
  const workflow = (name, child?, options = {}) =>
    q.tasks.define(
      name,
      async (id, task) => {
        await task.step("begin", () => void effects.push(`${name} begins ${id}`));
        const value = await (child && id === "parent" ? task.call("child", child, "child") : task.receive("go"));
        await task.step("end", () => void effects.push(`${name} ends ${id}`));
        return value;
      },
      options,
    );
  const plain = (name) => q.tasks.define(name, (_, task) => void effects.push(`${name} runs ${task.id}`));
  const [render, invoice] = [workflow("render", undefined, { codec }), workflow("invoice")];
  const types = [render, invoice, workflow("mail", render, { codec }), workflow("mail-daily", invoice)];
  types.push(...["mail/eu", "mail/0", "mail/eu/ü b"].map((name) => workflow(name)), plain("digest"), plain("report"));
  return Object.fromEntries(types.map((type) => [type.name, type]));
}

const isWorkflow = (name) => name !== "digest" && name !== "report";
const related = (a, b) => `${a} and ${b} have related tasks: move both or neither`;

async function contents(q) {
  const { kvs } = await q.store.range(rangeRequest("\0", { rangeEnd: "\0" }));
  return new Map(kvs.filter(({ key }) => !key.startsWith("session/")).map(({ key, value }) => [key, value]));
}

async function onlyChild(type) {
  return await eventually("the child exists", async () => {
    const ids = (await Array.fromAsync(type.list())).map(({ id }) => id).filter((id) => id.includes(":call:"));
    assert.equal(ids.length, 1);
    return type.handle(ids[0]);
  });
}

/** Leaves finished, suspended, ready and blocked tasks, children, unreceived messages, schedules and other keys. */
async function fill(q, effects) {
  const types = define(q, effects);
  const workers = Object.values(types).map((type) => type.start());
  for (const type of Object.values(types).filter(({ name }) => isWorkflow(name))) {
    const done = await type.submit("done", { id: "done" });
    await done.send("go", "done");
    await done.result(WAIT);
    for (const id of ["waiting", "sent"]) await untilSuspended(await type.submit(id, { id }));
  }
  for (const name of ["mail", "mail-daily"]) await untilSuspended(await types[name].submit("parent", { id: "parent" }));
  for (const name of ["render", "invoice"]) await untilSuspended(await onlyChild(types[name]));
  await Promise.all(workers.map((worker) => worker.drain()));
  for (const type of Object.values(types)) {
    if (isWorkflow(type.name)) await type.handle("sent").send("go", "sent");
    else await type.submit(null, { id: "ready" });
  }
  await types.digest.submit(null, { id: "blocked", after: [types.mail.handle("waiting")] });
  await types.report.submit(null, { id: "blocked", after: [types["mail/eu"].handle("waiting")] });
  for (const task of ["digest", "report"]) {
    await q.schedules.put(`${task}/every second`, { task, everyMs: 1_000, missed: "all", bounds: { maxRuns: RUNS } });
  }
  await q.schedules.put("-leap", { task: "mail/eu/ü b", cron: "0 0 29 2 *" });
  await q.schedules.put("-leap 2", { task: "mail/eu", cron: "0 0 29 2 *" });
  await q.queue("mail").send("stays");
  for (const key of ["!first", "task", "zzz"]) await q.kv.put(key, "stays");
}

/** Finishes the tasks of `names`. Every type has a worker, so a task that is in both stores would run twice. */
async function finish(q, names, effects) {
  const types = define(q, effects);
  await using workers = new AsyncDisposableStack();
  for (const type of Object.values(types)) workers.use(type.start());
  const stop = new AbortController();
  const scheduling = q.schedules.run({ signal: stop.signal });
  workers.defer(() => {
    stop.abort();
    return scheduling;
  });
  for (const name of names.filter(isWorkflow)) {
    await types[name].handle("waiting").send("go", "waiting");
    for (const id of ["done", "sent", "waiting"]) assert.equal(await types[name].handle(id).result(WAIT), id);
  }
  const [parent, child, scheduled] =
    names === MOVED ? ["mail", "render", "digest"] : ["mail-daily", "invoice", "report"];
  await (await onlyChild(types[child])).send("go", child);
  assert.equal(await types[parent].handle("parent").result(WAIT), child);
  const areDone = async () => assert.equal(await types[scheduled].count({ state: "done" }), RUNS + 2);
  await eventually(`the tasks of ${scheduled} are done`, areDone);
}

for (const [kind, { skip, connect: open, start }] of Object.entries(KINDS)) {
  test(`on ${kind}, the manual's procedure moves task types, and nothing is lost or run twice`, { skip }, async (t) => {
    const { split, check, backups } = scripts(t);
    const [from, to] = [await start(t), await start(t)];
    const effects: string[] = [];
    {
      await using q = await open(from.url);
      await fill(q, effects);
    }
    await using old = await open(from.url);
    const before = await contents(old);

    await t.test("a split of a parent and its child stops before anything is copied or deleted", async () => {
      const { code, stderr } = await split([from.url, to.url, "mail", "digest"]);
      assert.equal(code, 1);
      assert.ok(stderr.endsWith(`${related("mail", "render")}\n`), stderr);
      assert.deepEqual(await contents(old), before);
      await using fresh = await open(to.url);
      assert.deepEqual(await contents(fresh), new Map());
    });

    await t.test("the check finds relations from either side, and names that the store lacks", async () => {
      const [file] = backups();
      assert.deepEqual(await check(file, "render"), [related("mail", "render")]);
      assert.deepEqual(await check(file, "mail", "render"), [related("digest", "mail")]);
      assert.deepEqual(await check(file, "report"), [related("mail/eu", "report")]);
      assert.deepEqual(await check(file, "mail/", "mail/0"), ["mail/ is not in the store: check its name"]);
      assert.deepEqual(await check(file, ...STAYING), []);
    });

    await t.test("one store as both arguments loses nothing", async () => {
      // The script itself refuses equal arguments, so the second is another name of the same store.
      const alias = from.server ? from.url.replace("postgres:", "postgresql:") : `http://${from.url}`;
      assert.notEqual((await split([from.url, alias, ...MOVED])).code, 0);
      assert.deepEqual(await contents(old), before);
    });

    const { code, stdout, stderr } = await split([from.url, to.url, ...MOVED]);
    assert.equal(code, 0, stderr);
    assert.match(stdout, /\nDone\n$/);
    assert.equal(backups().length, 3, "no run replaces the backup of another");
    await using fresh = await open(to.url);
    const prefixes = [...MOVED.map((name) => Buffer.from(`task/${name}//`).toString("latin1")), "schedule//s/digest"];
    const moves = ([key]) => key === "schedule//s/-leap" || prefixes.some((prefix) => key.startsWith(prefix));
    assert.deepEqual(await contents(fresh), new Map([...before].filter(moves)));
    assert.deepEqual(await contents(old), new Map([...before].filter((entry) => !moves(entry))));

    await finish(fresh, MOVED, effects);
    await finish(old, STAYING, effects);
    const ran = (name, ids) => ids.flatMap((id) => [`${name} begins ${id}`, `${name} ends ${id}`]);
    const expected: string[] = [
      ...[...MOVED, ...STAYING].filter(isWorkflow).flatMap((name) => ran(name, ["done", "sent", "waiting"])),
      ...["mail", "mail-daily"].flatMap((name) => ran(name, ["parent"])),
      ...["render", "invoice"].flatMap((name) => ran(name, ["child"])),
      ...["digest", "report"].flatMap((name) =>
        ["ready", "blocked", ...Array(RUNS).fill(`${name}/every second`)].map((id) => `${name} runs ${id}`),
      ),
    ];
    assert.equal(new Set(effects).size, effects.length);
    assert.deepEqual(effects.map((effect) => String(effect.split("@")[0])).sort(), expected.sort());
  });

  test(`on ${kind}, the procedure does not separate a parent from its members`, { skip }, async (t) => {
    const { split, check, backups } = scripts(t);
    const [from, to] = [await start(t), await start(t)];
    {
      await using q = await open(from.url);
      const imports = q.tasks.define("import", async (_, task) => {
        const rows = task.group("rows", q.tasks.type("row"));
        await rows.add("page", () => [{ input: 1 }]);
        await rows.settled();
      });
      await using _ = imports.start();
      await untilSuspended(await imports.submit(null));
    }
    const { code, stderr } = await split([from.url, to.url, "import"]);
    assert.equal(code, 1);
    assert.ok(stderr.endsWith(`${related("import", "row")}\n`), stderr);
    assert.deepEqual(await check(backups()[0], "row"), [related("import", "row")]);
    assert.deepEqual(await check(backups()[0], "import", "row"), []);
  });

  test(`on ${kind}, the procedure deletes nothing from a store that is still in use`, { skip }, async (t) => {
    const { split } = scripts(t);
    const [from, to] = [await start(t), await start(t)];
    {
      await using q = await open(from.url);
      const mail = q.tasks.define("mail", () => "sent");
      await using _ = mail.start();
      await (await mail.submit(null)).result(WAIT);
      assert.match((await split([from.url, to.url, "mail"])).stderr, /mail has a worker: stop it\n$/);
    }
    const AFTER_RESTORE = `quorate task submit mail null --id late --endpoints ${from.url}`;
    const { code, stderr } = await split([from.url, to.url, "mail"], { AFTER_RESTORE });
    assert.equal(code, 1);
    assert.match(stderr, /task\/mail\/\/ has changed since the backup/);
    {
      await using q = await open(from.url);
      assert.equal(await q.tasks.type("mail").count(), 2);
    }
    if (from.server === undefined) return;
    await from.server.query("SELECT quorate.submit('mail', 'null')");
    assert.match((await split([from.url, to.url, "mail"])).stderr, /mail has rows in the inbox/);
  });
}

test("relays move with their type, and a type is not separated from its follower", {
  skip: KINDS.PostgreSQL.skip,
}, async (t) => {
  const { split } = scripts(t);
  const [from, to] = [await KINDS.PostgreSQL.start(t), await KINDS.members.start(t)];
  const alert = "alert/ü €😀 (50%)";
  {
    await using q = await KINDS.PostgreSQL.connect(from.url);
    const digest = q.tasks.type("digest", { whenEnded: { failed: alert } });
    {
      await using _ = digest.work(() => "sent");
      await (await digest.submit([])).result(WAIT);
    }
    await q.tasks.type(alert).submit(null);
    const client = new pg.Client(from.url);
    await client.connect();
    await client.query("BEGIN");
    const debounce = { key: "ada", windowMs: 10, collect: { maxItems: 10 } };
    const relay = await q.inTransaction(client).submit(digest, ["liked"], { debounce });
    await client.query("COMMIT");
    await client.end();
    await eventually("the relay has left the inbox", async () => {
      assert.equal((await contents(q)).has(`task/digest/tx.submit//t/${relay.id}`), true);
    });
  }
  const refused = await split([from.url, to.url, "digest"]);
  assert.ok(refused.stderr.endsWith(`${related(alert, "digest")}\n`), refused.stderr);
  const { code, stderr } = await split([from.url, to.url, "digest", alert]);
  assert.equal(code, 0, stderr);
  await using fresh = await KINDS.members.connect(to.url);
  const inputs = [];
  await using _ = fresh.tasks.type("digest").work((input) => void inputs.push(input));
  await eventually("the digest has run", () => assert.deepEqual(inputs, [["liked"]]));
});

test("the script stops at the first error, and prints a remedy that works", { skip: missing(JQ) }, async (t) => {
  const { connect: open, start } = KINDS.members;
  const { run, split } = scripts(t);
  const [from, spoiled, to] = [await start(t), await start(t), await start(t)];
  const names = ["mail", "it's $HOME"];
  {
    await using q = await open(from.url);
    for (const name of [...names, "report"]) await q.tasks.type(name).submit(null);
    for (const name of ["a", "b"]) await q.schedules.put(name, { task: "report", cron: "0 0 29 2 *" });
  }
  await using old = await open(from.url);
  const before = await contents(old);
  const stop = async (target, FAIL, remedy) => {
    const { code, stdout, stderr } = await split([from.url, target.url, ...names], { FAIL });
    assert.equal(code, 1);
    assert.doesNotMatch(stdout, /Done/);
    assert.equal(stderr.match(/planned failure/g)?.length, 1, stderr);
    assert.match(stderr, remedy);
    assert.deepEqual(await contents(old), before);
    return stderr;
  };
  await stop(spoiled, "backup *", /has changed neither store/);
  await stop(spoiled, "schedule remove *", /has not changed the old store. Start no worker on the new one/);
  const remedy = await stop(to, "del task/mail// --prefix *", /Do not empty the new store/);

  for (const command of remedy.match(/^ {2}quorate del .*/gm)) {
    assert.equal((await run("bash", ["-c", `${command} --endpoints "$OLD"`], { OLD: from.url })).code, 0);
  }
  await using fresh = await open(to.url);
  const moves = ([key]) => names.some((name) => key.startsWith(`task/${name}//`));
  assert.deepEqual(await contents(fresh), new Map([...before].filter(moves)));
  assert.deepEqual(await contents(old), new Map([...before].filter((entry) => !moves(entry))));
});

test("the scripts refuse wrong arguments and missing tools before they do anything", {
  skip: missing(JQ),
}, async (t) => {
  const { folder, run, split } = scripts(t);
  const refuses = async (running, message) => {
    const { code, stdout, stderr } = await running;
    assert.deepEqual({ code, stdout }, { code: 2, stdout: "" }, stderr);
    assert.match(stderr, message);
    assert.doesNotMatch(stderr, /secret/);
    assert.deepEqual(globSync("before-split-*", { cwd: folder }), []);
  };
  const stub = (name, text) => writeFileSync(join(folder, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  // If a check is missing, this command still reaches no store.
  stub("quorate", '[ "$1" = --version ]');
  await refuses(split([]), /arguments are missing/);
  await refuses(split(["old", "new"]), /arguments are missing/);
  await refuses(split(["", "new", "mail"]), /an argument is empty/);
  await refuses(split(["old", "new", "mail", ""]), /an argument is empty/);
  await refuses(split(["secret", "secret", "mail"]), /OLD and NEW are the same/);
  await refuses(split(["old", "new", "mail", "--password=secret"]), /--password looks like an option/);

  const check = (...args) => run("jq", ["-nr", "-f", `${INSTALLED}/check.jq`, "file", "--args", ...args]);
  for (const text of ["", "text", '{"revision":1}']) {
    writeFileSync(join(folder, "file"), text);
    await refuses(check("mail"), /not a backup/);
  }
  await refuses(check(), /no task type is given/);

  const tools = { quorate: /node_modules\/\.bin to PATH/, sort: /install GNU coreutils/, jq: /install jq 1\.6/ };
  for (const [tool, remedy] of Object.entries(tools)) {
    stub(tool, "exit 127");
    await refuses(split(["old", "new", "mail"]), remedy);
  }
  rmSync(join(folder, INSTALLED, "check.jq"));
  await refuses(split(["old", "new", "mail"]), /keep check\.jq in the directory of split\.sh/);
});

test("the manual's commands name the installed scripts, and the package includes them", () => {
  const commands = blocksIn(read("docs/operations/moving.md")).map(({ text }) => text);
  assert.deepEqual(commands.join("").match(/\S+\.(jq|sh)\b/g), [`${INSTALLED}/check.jq`, `${INSTALLED}/split.sh`]);
  assert.ok(JSON.parse(read("package.json")).files.includes("examples"));
});

test("the check finds relations of finished and released tasks, and unfinished transactions", {
  skip: missing(JQ),
}, async (t) => {
  const { run, check } = scripts(t);
  const { url } = await KINDS.members.start(t);
  await using q = await KINDS.members.connect(url);
  const workers = [];
  const serve = (name, handler) => {
    const type = q.tasks.define(name, handler, { attempts: 1 });
    workers.push(type.start());
    return type;
  };
  const fail = () => Promise.reject(new Error("expected"));
  const call = async (name, handler, then = () => undefined) => {
    const child = serve(`${name}-child`, handler);
    const parent = serve(name, (_, task) => task.call("child", child, null).then(() => then(task)));
    return [await parent.submit(null), child];
  };
  await (await call("done", () => 1))[0].result(WAIT);
  await assert.rejects((await call("failed", fail))[0].result(WAIT));
  const [waiting, purged] = await call(
    "purged",
    () => 1,
    (task) => task.sleep("nap", HOUR_MS),
  );
  await eventually("the child is purged", async () => {
    assert.equal((await waiting.status()).waitingFor?.[0]?.kind, "sleep");
    await (await onlyChild(purged)).remove();
  });
  const first = await serve("first", () => 1).submit(null);
  await (await serve("second", () => 1).submit(null, { after: [first] })).result(WAIT);
  await untilSuspended(await serve("third", (_, task) => task.receive("go")).submit(null, { after: [first] }));
  await Promise.all(workers.map((worker) => worker.drain()));

  assert.equal((await run("quorate", ["backup", "all.jsonl", "--endpoints", url])).code, 0);
  assert.deepEqual(await check("all.jsonl", "done", "failed", "purged", "first"), [
    related("done", "done-child"),
    related("failed", "failed-child"),
    related("first", "second"),
    related("first", "third"),
    related("purged", "purged-child"),
  ]);
  for (const [file, key] of Object.entries({ branch: branchKey("name"), outbox: outboxKey("name") })) {
    await q.kv.put(key, "");
    assert.equal((await run("quorate", ["backup", file, "--endpoints", url])).code, 0);
    assert.deepEqual(await check(file, "done", "done-child"), ["a transaction is unfinished: see quorate txn list"]);
    await q.kv.delete(key);
  }
});
