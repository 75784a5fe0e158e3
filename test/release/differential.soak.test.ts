/** Like differential.test.ts, but with every edge case of every call, and the scenarios on every release. */
import { compareCalls } from "./differential/compare.ts";
import { compareScenarios } from "./differential/compare-scenarios.ts";
import { DEPLOY_SCENARIOS } from "./differential/deploy-scenarios.ts";
import { loadVersions } from "./differential/versions.ts";
import { WORK_SCENARIOS } from "./differential/work-scenarios.ts";

const versions = await loadVersions();
compareScenarios(versions, [...WORK_SCENARIOS, ...DEPLOY_SCENARIOS]);
compareCalls(versions, Infinity);
