import { dataTests } from "./data.ts";
import { V0_13 } from "./releases.ts";

for (const release of V0_13) dataTests(release, "rest");
