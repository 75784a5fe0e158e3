/**
 * Writes the fixtures of a release, using that release's own server, library and CLI.
 *
 *     node test/upgrades/record.ts COMMIT [CHECKOUT]
 *
 * CHECKOUT is a checkout of COMMIT with its dependencies installed. Default: the commit is extracted from git.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { cpSync, existsSync, globSync, mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Pool } from "pg";
import type { Quorate } from "../../src/index.ts";
import { quorate, RunningCommand } from "../cli/command.ts";
import { PostgresServer } from "../support/postgres-server.ts";
import { type Contents, READER, ROOT, type Run, readHistory, readKeys, SCENARIOS } from "./contents.ts";
import { crashWithInboxRows, dump } from "./postgres.ts";
import { checkOut, ENGINES, entryUrl, FIXTURES, importEntryPoint, temporaryDirectory } from "./releases.ts";
import { limitedRetries } from "./scenarios/limited-retries.ts";
import type { Api } from "./scenarios/scenario.ts";
import { Server } from "./server.ts";

/** The session TTL is short, because the tests that open a fixture wait for the crashed client's claims to expire. */
const CLIENT = { sessionTtlMs: 4_000 };
/** Makes the verification of a move last long enough to be interrupted. */
const PADDING_KEYS = 500;

const [commit = "", given] = process.argv.slice(2);
if (!/^[0-9a-f]{7,40}$/.test(commit) || existsSync(join(FIXTURES, commit))) {
  console.error("usage: node test/upgrades/record.ts COMMIT [CHECKOUT], with a commit hash that has no fixtures yet");
  process.exit(2);
}
// Backdate the client, so that due times and snowflake IDs are in the past even on a test machine whose date is behind.
const realNow = Date.now;
const backdatedByMs = realNow() - Date.UTC(2025, 0, 2);
Date.now = () => realNow() - backdatedByMs;

// Failed tasks store their stack traces, which would contain the paths of this checkout.
Error.stackTraceLimit = 0;

const checkout = given === undefined ? checkOut(commit) : resolve(given);
const api = await importEntryPoint<Api>(checkout, ".");
const load = (subpath) => importEntryPoint(checkout, subpath);
// A later import could block the event loop for longer than a session lasts.
await Promise.all(["./testing", "./replica"].map(load));
const output = temporaryDirectory();

for (const engine of ENGINES) await recordMember(engine);
await recordEmbedded();
await recordPostgres();
await recordSealedDirectory();
await recordSealedSchema();
await recordInterruptedMoveToMember();
await recordInterruptedMoveToSchema();
await recordInterruptedMoveToDirectory();
await recordMigrations();
await recordSaved("backup", ["backup"], "backup.jsonl");
await recordSaved("snapshot-file", ["snapshot", "save"], "snapshot.db");
cpSync(output, join(FIXTURES, commit), { recursive: true });
// The scenarios' hanging handlers would keep the process alive.
process.exit(0);

/**
 * Records the data directory of a killed member that holds every scenario twice: once in a snapshot, once only in the
 * log.
 */
async function recordMember(engine: string): Promise<void> {
  const directory = temporaryDirectory();
  await using server = await Server.create(join(directory, "data"));
  const snapshots = (): string[] => globSync("**/*.snap", { cwd: server.dataDir });
  await server.start(checkout, [`--engine=${engine}`, "--snapshot-count=50", "--snapshot-catchup-entries=5"]);
  await addReader(server);
  const first = await api.connect(server.url, CLIENT);
  const compactedAt = await compact(first);
  const runs = await writeScenarios(first, "snapshot");
  // The next snapshot may have started before the last scenario was written, so wait for two snapshots.
  for (let round = 0; round < 2; round++) {
    const before = snapshots();
    while (snapshots().every((file) => before.includes(file))) await first.kv.put("filler", "");
  }
  await first.store.close();

  await server.start(checkout);
  const before = snapshots();
  await enableAuthentication(server);
  const second = await api.connect(server.url, { ...CLIENT, user: ROOT });
  runs.push(...(await writeScenarios(second, "log")));
  const contents = await readContents(second, runs, compactedAt);
  await server.kill();
  await second.store.close();
  assert.deepEqual(snapshots(), before);
  pack(engine, directory, contents);
}

async function recordEmbedded(): Promise<void> {
  const directory = temporaryDirectory();
  const q = await api.start({ ...CLIENT, dataDir: join(directory, "data") });
  const compactedAt = await compact(q);
  const contents = await readContents(q, await writeScenarios(q, "embedded"), compactedAt);
  await q.store.close();
  pack("embedded", directory, contents);
}

async function recordPostgres(): Promise<void> {
  const directory = temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  const q = await (await load("./postgres")).connect(server.connectionString, CLIENT);
  const pool = stack.adopt(server.pool({ max: 1 }), (opened) => opened.end());
  const compactedAt = await compact(q);
  const contents = await readContents(q, await writeScenarios(q, "postgres", pool), compactedAt);
  await crashWithInboxRows(q, server);
  await dump(server, join(directory, "dump.sql"));
  pack("postgres", directory, contents);
}

async function recordSealedDirectory(): Promise<void> {
  const directory = temporaryDirectory();
  const dataDir = join(directory, "data");
  pack("sealed", directory, await writeAndMove(await api.start({ ...CLIENT, dataDir }), dataDir));
}

async function recordSealedSchema(): Promise<void> {
  const directory = temporaryDirectory();
  await using stack = new AsyncDisposableStack();
  const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  const q = await (await load("./postgres")).connect(server.connectionString, CLIENT);
  const contents = await writeAndMove(q, server.connectionString);
  await dump(server, join(directory, "dump.sql"));
  pack("sealed-postgres", directory, contents);
}

async function recordInterruptedMoveToMember(): Promise<void> {
  const directory = temporaryDirectory();
  const source = join(directory, "source");
  const contents = await writeSource(await api.start({ ...CLIENT, dataDir: source }), "moved", PADDING_KEYS);
  await using target = await Server.create(join(directory, "target"));
  await target.start(checkout);
  await interruptMove(source, target.url);
  await target.kill();
  pack("move-to-member", directory, contents);
}

async function recordInterruptedMoveToSchema(): Promise<void> {
  const directory = temporaryDirectory();
  const source = join(directory, "source");
  const contents = await writeSource(await api.start({ ...CLIENT, dataDir: source }), "moved", PADDING_KEYS);
  await using stack = new AsyncDisposableStack();
  const target = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  await interruptMove(source, target.connectionString);
  await dump(target, join(directory, "dump.sql"));
  pack("move-to-postgres", directory, contents);
}

/** The source is a member, because a seal would name the target's path on this machine. */
async function recordInterruptedMoveToDirectory(): Promise<void> {
  const directory = temporaryDirectory();
  await using source = await Server.create(join(directory, "source"));
  await source.start(checkout);
  const contents = await writeSource(await api.connect(source.url, CLIENT), "moved", PADDING_KEYS);
  await interruptMove(source.url, join(directory, "target"));
  await source.kill();
  pack("move-to-directory", directory, contents);
}

/** Kills a move that has copied every key, before it has verified them. */
async function interruptMove(from: string, to: string): Promise<void> {
  const move = new RunningCommand(["move", "--from", from, "--to", to], { bin: join(checkout, "bin", "quorate") });
  await move.waitForOutput(/verifying/);
  move.signal("SIGKILL");
  assert.equal((await move.ended()).signal, "SIGKILL");
}

/** Leaves a few unfinished workflows in a store, and closes the client. */
async function writeSource(q: Quorate, prefix: string, paddingKeys = 0): Promise<Contents> {
  const compactedAt = await compact(q);
  await Promise.all(Array.from({ length: paddingKeys }, (_, index) => q.kv.put(`padding/${index}`, "")));
  const contents = await readContents(q, await writeScenarios(q, prefix, undefined, limitedRetries), compactedAt);
  await q.close();
  return contents;
}

/** Fills a store, and seals it by moving it. */
async function writeAndMove(q: Quorate, store: string): Promise<Contents> {
  const contents = await writeSource(q, "sealed");
  const args = ["move", "--from", store, "--to", join(temporaryDirectory(), "target")];
  const { code, stderr } = await quorate(args, { bin: join(checkout, "bin", "quorate") });
  assert.equal(code, 0, stderr);
  return contents;
}

/** Writes the script that leads to the release's version of the PostgreSQL schema, and its checksum in the format of `sha256sum`. */
async function recordMigrations(): Promise<void> {
  const loadSql = (file: string) => import(new URL(`sql/${file}`, entryUrl(checkout, "./postgres")).href);
  const [{ SCHEMA_VERSION, migrationScript }, { schemaNamed }] = [
    await loadSql("script.ts"),
    await loadSql("schema.ts"),
  ];
  const [directory, file] = [join(output, "migrations"), `${SCHEMA_VERSION}.sql`];
  const sql = migrationScript(schemaNamed("quorate"));
  mkdirSync(directory);
  writeFileSync(join(directory, file), sql);
  writeFileSync(join(directory, "SHA256SUMS"), `${createHash("sha256").update(sql).digest("hex")}  ${file}\n`);
}

/**
 * Populates a cluster with users and every scenario, saves it to `file` with the subcommand `save`, and packs the
 * result as the fixture `name`.
 */
async function recordSaved(name: string, save: readonly string[], file: string): Promise<void> {
  const directory = temporaryDirectory();
  await using server = await Server.create();
  await server.start(checkout);
  await addReader(server);
  await enableAuthentication(server);
  const writer = await api.connect(server.url, { ...CLIENT, user: ROOT });
  const compactedAt = await compact(writer);
  const runs = await writeScenarios(writer, name);
  await writer.store.close();
  await using reader = await api.connect(server.url, { user: ROOT });
  const contents = await readContents(reader, runs, compactedAt);
  await server.cli(checkout, `--user=${ROOT.name}:${ROOT.password}`, ...save, join(directory, file));
  pack(name, directory, contents);
}

async function addReader(server: Server): Promise<void> {
  await server.post("auth/user/add", READER);
  await server.post("auth/role/add", { name: "readers" });
  const perm = { permType: "READ", key: btoa("public/"), range_end: btoa("public0") };
  await server.post("auth/role/grant", { name: "readers", perm });
  await server.post("auth/user/grant", { user: READER.name, role: "readers" });
}

async function enableAuthentication(server: Server): Promise<void> {
  await server.post("auth/user/add", ROOT);
  await server.post("auth/user/grant", { user: ROOT.name, role: "root" });
  await server.post("auth/enable");
}

async function compact(q: Quorate): Promise<number> {
  await q.kv.put("public/greeting", "compacted");
  const { revision } = await q.kv.put("public/greeting", "hello");
  await q.store.compact(revision);
  return revision;
}

async function writeScenarios(q: Quorate, prefix: string, pool?: Pool, scenarios = SCENARIOS): Promise<Run[]> {
  const runs: Run[] = [];
  for (const [scenario, steps] of Object.entries(scenarios)) {
    if (steps.write === undefined || (steps.needsPostgres === true && pool === undefined)) continue;
    const name = `${prefix}-${scenario}`;
    runs.push({ scenario, name, saved: (await steps.write({ api, load, q, name, pool })) ?? "" });
  }
  return runs;
}

async function readContents(q: Quorate, runs: readonly Run[], compactedAt: number): Promise<Contents> {
  const { revision } = await q.kv.put("last", "");
  const history = await readHistory(q, compactedAt, revision);
  return { runs, compactedAt, revision, keys: await readKeys(q, revision), history };
}

function pack(name: string, directory: string, contents: Contents): void {
  writeFileSync(join(directory, "contents.json"), JSON.stringify(contents));
  execFileSync("tar", ["-czf", join(output, `${name}.tar.gz`), "-C", directory, "."]);
  console.log(`${name}: ${contents.keys.length} keys at revision ${contents.revision}`);
}
