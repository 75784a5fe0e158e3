// `npm run docs:tables`: rewrites the manual's tables of errors, metrics, task options, tested versions and warnings.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { PAGES, regenerated } from "./pages.mjs";
import { root } from "./sources.mjs";

for (const page of PAGES) writeFileSync(join(root, page), await regenerated(page));
