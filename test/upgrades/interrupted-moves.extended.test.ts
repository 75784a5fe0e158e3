/** Checks that the current `quorate move` completes a move that was killed on a release, and that no work is lost. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { describe, test } from "node:test";
import { connect as connectPostgres } from "../../src/backends/postgres/index.ts";
import * as api from "../../src/index.ts";
import { quorate } from "../cli/command.ts";
import { POSTGRES, PostgresServer } from "../support/postgres-server.ts";
import { missing } from "../support/programs.ts";
import { readKeys } from "./contents.ts";
import { CLIENT, OPTIONS, openFixture, resumeAll } from "./fixture.ts";
import { loadAsRestarted } from "./postgres.ts";
import { CURRENT, releasesSince, V0_8 } from "./releases.ts";
import { Server } from "./server.ts";

const MARKER = "move//unfinished";
const ON_POSTGRES = { ...OPTIONS, skip: missing(POSTGRES) };

const move = (from, to) => quorate(["move", "--from", from, "--to", to, "--dial-timeout=60s", "--command-timeout=60s"]);
const unleased = (keys) => keys.filter(({ lease }) => lease === "0").map(({ key, valueHash }) => [key, valueHash]);
const open = async (dataDir) => await (await api.start({ dataDir })).close();

async function assertMoves(from, to) {
  const { code, stderr } = await move(from, to);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /verifying/, "the recorded move was unfinished");
}

async function assertComplete(t, q, contents) {
  assert.deepEqual(unleased(await readKeys(q, 0)), unleased(contents.keys));
  assert.ok((await q.kv.put("last", "again")).revision > contents.revision, "fencing tokens keep rising");
  await resumeAll(t, q, contents, { isBackup: true });
}

/** Opens the fixture of a move from a data directory, and starts its target. */
async function openMove(release, kind, stack) {
  const { directory, contents } = openFixture(release, `move-to-${kind}`);
  const source = join(directory, "source");
  if (kind === "member") {
    const server = stack.use(await Server.create(join(directory, "target")));
    await server.start(CURRENT);
    return { contents, source, url: server.url, connect: () => api.connect(server.url, CLIENT) };
  }
  const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
  await loadAsRestarted(server, join(directory, "dump.sql"));
  const url = server.connectionString;
  return { contents, source, url, connect: () => connectPostgres(url, { ...CLIENT, connectTimeoutMs: 60_000 }) };
}

for (const release of releasesSince(V0_8[0])) {
  void describe(`a move that ${release} has left unfinished`, () => {
    for (const [kind, options] of Object.entries({ member: OPTIONS, postgres: ON_POSTGRES })) {
      void test(`completes, if its target is ${kind}`, options, async (t) => {
        await using stack = new AsyncDisposableStack();
        const { contents, source, url, connect } = await openMove(release, kind, stack);
        await assert.rejects(open(source), { code: "DATA_DIR", message: /is sealed/ });
        await assertMoves(source, url);
        await assertComplete(t, stack.use(await connect()), contents);
        await assert.rejects(open(source), { code: "DATA_DIR", message: /is sealed/ });
      });

      void test(`is refused after a client's deletion, if its target is ${kind}`, options, async () => {
        await using stack = new AsyncDisposableStack();
        const { source, url, connect } = await openMove(release, kind, stack);
        const q = stack.use(await connect());
        assert.notEqual(await q.kv.get(MARKER), null);
        await q.kv.delete("public/greeting");
        const { code, stderr } = await move(source, url);
        assert.notEqual(code, 0);
        assert.match(stderr, /written to the unfinished copy/);
        assert.equal(await q.kv.get("public/greeting"), null);
      });
    }

    void test("completes, if its target is a directory", OPTIONS, async (t) => {
      const { directory, contents } = openFixture(release, "move-to-directory");
      const dataDir = join(directory, "target");
      await assert.rejects(open(dataDir), { code: "DATA_DIR" });
      await using source = await Server.create(join(directory, "source"));
      await source.start(CURRENT);
      await assertMoves(source.url, dataDir);
      await using q = await api.start({ ...CLIENT, dataDir });
      await assertComplete(t, q, contents);
    });
  });
}
