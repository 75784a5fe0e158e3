/** One file with every release would be too long for a slice of CI. */
import { V0_1 } from "./releases.ts";
import { rollingUpgradeTests } from "./rolling-upgrade.ts";

for (const release of V0_1) rollingUpgradeTests(release);
