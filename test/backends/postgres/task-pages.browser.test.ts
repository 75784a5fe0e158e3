import { describe } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { CHROMIUM } from "../../integrations/dashboard/browser.ts";
import { testTaskPages } from "../../integrations/dashboard/task-pages.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";

describe("the dashboard's pages of tasks on PostgreSQL", { skip: missing(POSTGRES) || missing(CHROMIUM) }, () => {
  testTaskPages(async (stack) => {
    const server = stack.adopt(await PostgresServer.start(), (started) => started.stop());
    const options = { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 600_000 };
    return stack.use(await connect(server.connectionString, options));
  });
});
