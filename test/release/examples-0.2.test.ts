import { exampleTests } from "./examples.ts";
import { V0_2 } from "./releases.ts";

for (const release of V0_2) exampleTests(release);
