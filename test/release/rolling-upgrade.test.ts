import { releasesSince, V0_2 } from "./releases.ts";
import { rollingUpgradeTests } from "./rolling-upgrade.ts";

for (const release of releasesSince(V0_2[0])) rollingUpgradeTests(release);
