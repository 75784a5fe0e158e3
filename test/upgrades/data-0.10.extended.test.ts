import { dataTests } from "./data.ts";
import { V0_10 } from "./releases.ts";

for (const release of V0_10) dataTests(release, "rest");
