import { upgradeScenarios } from "./deployer.ts";
import { V0_8 } from "./namespace.ts";

upgradeScenarios(V0_8);
