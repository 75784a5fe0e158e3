/**
 * Checks that a call that worked in a release has the same effect in the current code, for a seeded sample of edge-case
 * arguments, and compares the side effects of whole scenarios.
 */
import { compareCalls } from "./differential/compare.ts";
import { compareScenarios } from "./differential/compare-scenarios.ts";
import { DEPLOY_SCENARIOS } from "./differential/deploy-scenarios.ts";
import { loadVersions } from "./differential/versions.ts";
import { WORK_SCENARIOS } from "./differential/work-scenarios.ts";
import { LATEST } from "./releases.ts";

const versions = await loadVersions();
// The side effects of a release never change, so only the soak test checks those of the earlier ones.
const released = new Map([...versions.released].filter(([release]) => release === LATEST));
compareScenarios({ ...versions, released }, [...WORK_SCENARIOS, ...DEPLOY_SCENARIOS]);
compareCalls(versions, 2);
