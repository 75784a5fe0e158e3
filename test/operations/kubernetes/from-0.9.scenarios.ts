import { upgradeScenarios } from "./deployer.ts";
import { V0_9 } from "./namespace.ts";

upgradeScenarios(V0_9);
