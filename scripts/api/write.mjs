// `npm run api`: rewrites the listing of the public API.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../package/project.mjs";
import { LISTING, listApi, listingOf } from "./listing.mjs";

writeFileSync(join(root, LISTING), listingOf(await listApi(root)));
