import { V0_4 } from "./releases.ts";
import { rollingUpgradeTests } from "./rolling-upgrade.ts";

rollingUpgradeTests(V0_4[0]);
