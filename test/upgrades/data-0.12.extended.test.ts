import { dataTests } from "./data.ts";
import { V0_12 } from "./releases.ts";

for (const release of V0_12) dataTests(release, "rest");
