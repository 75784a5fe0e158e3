/**
 * Preloaded into test files that use fast-check (scripts/tests/jobs.mjs), so that failures reproduce. The seed is fixed,
 * unless `QUORATE_PROPERTY_SEED` is another integer or `sources` (a hash of src/, as in the soak suite).
 */
import * as fc from "fast-check";
import { seedOfSources } from "./seed-of-sources.ts";

const setting = process.env["QUORATE_PROPERTY_SEED"] ?? "1";
const seed = setting === "sources" ? seedOfSources() : Number(setting);
if (!Number.isSafeInteger(seed)) throw new Error(`QUORATE_PROPERTY_SEED is "${setting}": use an integer or "sources"`);
fc.configureGlobal({ seed });
