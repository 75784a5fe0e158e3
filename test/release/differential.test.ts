/**
 * Checks that a call that worked in a release has the same effect in the current code, for a seeded sample of edge-case
 * arguments, and compares the side effects of whole scenarios.
 */
import { compareCalls } from "./differential/compare.ts";
import { compareScenarios } from "./differential/compare-scenarios.ts";
import { DEPLOY_SCENARIOS } from "./differential/deploy-scenarios.ts";
import { loadVersions } from "./differential/versions.ts";
import { WORK_SCENARIOS } from "./differential/work-scenarios.ts";

const versions = await loadVersions();
compareScenarios(versions, [...WORK_SCENARIOS, ...DEPLOY_SCENARIOS]);
compareCalls(versions, 2);
