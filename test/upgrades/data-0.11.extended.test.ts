import { dataTests } from "./data.ts";
import { V0_11 } from "./releases.ts";

for (const release of V0_11) dataTests(release, "rest");
