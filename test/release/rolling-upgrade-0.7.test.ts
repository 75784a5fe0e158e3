import { V0_7 } from "./releases.ts";
import { rollingUpgradeTests } from "./rolling-upgrade.ts";

rollingUpgradeTests(V0_7[0]);
