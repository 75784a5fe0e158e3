import { V0_1 } from "./releases.ts";
import { rollingUpgradeTests } from "./rolling-upgrade.ts";

rollingUpgradeTests(V0_1[0]);
