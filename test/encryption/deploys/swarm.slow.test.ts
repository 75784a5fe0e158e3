/** Turns encryption on under traffic. `swarm.soak.test.ts` also turns it off, and makes every mistake. */
import { testSeeds } from "./scenario.ts";

testSeeds("0:1", "short");
