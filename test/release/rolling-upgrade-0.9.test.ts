import { V0_9 } from "./releases.ts";
import { rollingUpgradeTests } from "./rolling-upgrade.ts";

rollingUpgradeTests(V0_9[0]);
