import { describe } from "node:test";
import { missing } from "../../support/programs.ts";
import { CHROMIUM } from "./browser.ts";
import { startDashboard } from "./fixture.ts";
import { testTaskPages } from "./task-pages.ts";

describe("the pages of tasks", { skip: missing(CHROMIUM) }, () => {
  testTaskPages(async (stack) => stack.use(await startDashboard()).q);
});
