/** A site of a merging replica on a distant PostgreSQL, whose link to a second site competes with its writes. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "../../../src/backends/postgres/index.ts";
import { start } from "../../../src/index.ts";
import { replica } from "../../../src/integrations/merging/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { SlowLink } from "./slow-link.ts";
import { describeOverload } from "./suite.ts";

const PATIENT = { timeoutMs: 120_000 };
const COUNTERS = 200;

describeOverload("a replica's puts and additions", {
  maxConnections: 9,
  timeoutMs: 3_000,
  skip: missing(POSTGRES),
  async start() {
    const server = await PostgresServer.start({ settings: { fsync: "off" } });
    const link = await SlowLink.open(server.port, { delayMs: 100 });
    const url = server.connectionString.replace(`:${server.port}`, `:${link.port}`);
    const dataDir = mkdtempSync(join(tmpdir(), "quorate-replica-"));
    const [q, other] = await Promise.all([connect(url, { connectTimeoutMs: 60_000 }), start({ dataDir })]);
    const [shop, hub] = [replica(q, "retail"), replica(other, "retail")];
    const sync = shop.sync(other);
    const outcomes = new Map<number, string>();
    const write = (index, options) =>
      index % 2 === 0
        ? shop.map("prices").put(`${index}`, "value", options)
        : shop.counter(`${index % COUNTERS}`).add(1, options);
    return {
      links: [link],
      async call(index, timeoutMs) {
        try {
          await write(index, { timeoutMs });
          outcomes.set(index, "acknowledged");
        } catch (error) {
          outcomes.set(index, error.code);
          throw error;
        }
      },
      async crash() {
        await server.kill();
        await server.restart();
      },
      async check() {
        await sync.caughtUp(PATIENT);
        const keys = new Set(await Array.fromAsync(hub.map("prices").range(), ({ key }) => Number(key)));
        const sums = new Map();
        for (const [index, outcome] of outcomes) {
          const [least, most] = { acknowledged: [1, 1], OUTCOME_UNKNOWN: [0, 1] }[outcome] ?? [0, 0];
          if (index % 2 === 0) {
            assert.ok([least, most].includes(Number(keys.has(index))), `put ${index} ended with ${outcome}`);
          } else {
            const sum = sums.get(index % COUNTERS) ?? { least: 0, most: 0 };
            sums.set(index % COUNTERS, { least: sum.least + least, most: sum.most + most });
          }
        }
        for (const [name, { least, most }] of sums) {
          const value = await hub.counter(`${name}`).get(PATIENT);
          assert.ok(least <= value && value <= most, `counter ${name} is ${value}, not ${least} to ${most}`);
        }
      },
      async close() {
        await sync.close();
        await Promise.all([q.close(), other.close()]);
        await server.stop();
        rmSync(dataDir, { recursive: true, force: true });
      },
    };
  },
});
