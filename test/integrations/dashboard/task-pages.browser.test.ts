import { describe } from "node:test";
import { connect, type Quorate } from "../../../src/index.ts";
import { OLD, oldCodec } from "../../data/encryption/sample-keys.ts";
import { missing } from "../../support/programs.ts";
import { CHROMIUM } from "./browser.ts";
import { startDashboard } from "./fixture.ts";
import { ANN, limitAnn } from "./roles.ts";
import { testTaskPages } from "./task-pages.ts";

describe("the pages of tasks", { skip: missing(CHROMIUM) }, () => {
  testTaskPages(async (stack) => stack.use(await startDashboard()).q);
});

describe("the pages of encrypted tasks, for a role that may not list all types", { skip: missing(CHROMIUM) }, () => {
  let client: Quorate;
  testTaskPages(
    async (stack) => {
      const { endpoints } = stack.use(await startDashboard());
      const root = stack.use(await limitAnn(endpoints, ["readwrite task/a task/z", "readwrite session/ --prefix"]));
      client = stack.use(await connect(endpoints, { user: ANN, timeoutMs: 60_000, sessionTtlMs: 600_000 }));
      return root;
    },
    { shared: { codec: oldCodec }, dashboard: () => ({ client, encryptionKeys: [OLD] }) },
  );
});
