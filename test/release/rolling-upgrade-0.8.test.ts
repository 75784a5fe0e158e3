import { V0_8 } from "./releases.ts";
import { rollingUpgradeTests } from "./rolling-upgrade.ts";

rollingUpgradeTests(V0_8[0]);
